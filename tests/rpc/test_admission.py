"""A joining node gets the real reason when a manager rejects it during the join."""

import pytest

from manager.raft.proposals import OutcomeUnknown
from skep.api.swarm_errors import InvalidJoinToken
from skep.pki.certificates import CertificateRole
from skep.pki.channels import open_channel
from skep.pki.root import open_join_channel
from skep.pki.trust import TrustStore
from tests.rpc.auth_server import auth_server, call_method


@pytest.mark.parametrize("is_connected", [False, True])
async def test_token_rotated_during_a_join_is_an_invalid_token(is_connected):
    async def join(server):
        async with open_join_channel(server.address, server.token, open_channel) as channel:
            if is_connected:
                assert await call_method(channel) == CertificateRole.JOIN
            server.set_trust(TrustStore(server.trust.roots, ()))
            await call_method(channel)

    async with auth_server() as server:
        with pytest.raises(InvalidJoinToken):
            await join(server)


async def test_failure_with_a_valid_token_keeps_its_reason():
    async with auth_server() as server:
        with pytest.raises(OutcomeUnknown):
            async with open_join_channel(server.address, server.token, open_channel):
                raise OutcomeUnknown
