"""OpenSSL, which managers use, accepts the same roots as the grpcio of earlier releases."""

from __future__ import annotations

import pytest

from manager.ca.core.signer import SigningCa
from manager.ca.issuer import RootKeyPair
from skep.pki.certificates import new_csr
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.manager_channel import open_manager_channel
from tests.rpc.auth_server import MANAGER
from tests.rpc.ca_harness import ISSUER, new_short_rsa_root
from tests.rpc.servers import build_open_server, serve_on_loopback


def issue(signer: SigningCa, *roots: RootKeyPair) -> Credentials:
    key = new_key()
    chain = ISSUER.issue(signer, new_csr(key), MANAGER, 0)
    return Credentials("".join(root.certificate for root in roots).encode(), chain, key_to_pem(key))


@pytest.mark.parametrize("create_root", [ISSUER.new_root, new_short_rsa_root])
async def test_manager_that_missed_the_start_of_a_rotation_connects_in_both_directions(create_root):
    old, new = create_root(), ISSUER.new_root()
    cross_signed = ISSUER.cross_sign(new.certificate, old)
    outdated = issue(SigningCa(old.certificate, old.key), old)
    renewed = issue(SigningCa(new.certificate, new.key, cross_signed), old, new)

    for server, client in ((renewed, outdated), (outdated, renewed)):
        async with (
            serve_on_loopback(build_open_server(server)) as address,
            open_manager_channel(address, client) as channel,
        ):
            await channel.connect()

            assert channel.get_connection() is not None
