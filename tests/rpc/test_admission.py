"""A joining node learns the real reason when a manager turns it away halfway."""

import pytest

from api.swarm_errors import InvalidJoinToken
from manager.ports.outcomes import OutcomeUnknown
from pki.certificates import CertificateRole
from pki.join_channel import open_join_channel
from pki.trust import Trust
from tests.rpc.auth_server import ask, opened


@pytest.mark.parametrize("is_connected", [False, True])
async def test_token_rotated_during_a_join_is_an_invalid_token(is_connected):
    async def join(door):
        async with open_join_channel(door.address, door.token) as channel:
            if is_connected:
                assert CertificateRole.JOIN == await ask(channel)
            door.change(Trust(door.trust.roots, ()))
            await ask(channel)

    async with opened() as door:
        with pytest.raises(InvalidJoinToken):
            await join(door)


async def test_failure_with_a_valid_token_keeps_its_reason():
    async with opened() as door:
        with pytest.raises(OutcomeUnknown):
            async with open_join_channel(door.address, door.token):
                raise OutcomeUnknown
