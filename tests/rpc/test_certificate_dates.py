"""Certificates that are not valid yet, over real TLS."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from manager.ca.core.signer import SigningCa
from manager.ca.local_issuer import LocalIssuer
from skep.api.errors import Unauthenticated, Unavailable
from skep.pki.certificates import load_certificate, new_csr, to_pem
from skep.pki.channels import Credentials
from skep.pki.handshake_errors import PostdatedManager, diagnose_handshake
from skep.pki.keys import key_to_pem, new_key
from tests.rpc.auth_server import MANAGER, WORKER, auth_server
from tests.support.authority import DAY, Authority


def get_signer(root):
    return SigningCa(
        certificate=to_pem(root.certificate).decode(), key=key_to_pem(root.key).decode()
    )


def issue_postdated(root, identity):
    key, issuer = new_key(), LocalIssuer(lambda: datetime.now(UTC) + DAY / 2)
    chain = issuer.issue(get_signer(root), new_csr(key), identity, 0)
    return Credentials(to_pem(root.certificate), chain, key_to_pem(key))


async def test_server_that_accepts_postdated_certificates_refuses_expired_and_foreign_ones():
    async with auth_server() as server:
        root, postdated = server.root, issue_postdated(server.root, WORKER)
        with pytest.raises(Unavailable):
            await server.call(postdated)

        server.tls.update(server.credentials, server.trust, accepts_postdated=True)

        assert await server.call(postdated) == WORKER.role
        with pytest.raises(Unauthenticated, match="expired"):
            await server.call(root.issue(WORKER, -DAY).credentials(root.certificate))
        with pytest.raises(Unavailable):
            await server.call(Authority("root").issue(WORKER).credentials(root.certificate))


async def test_manager_with_a_postdated_certificate_is_reached_through_a_backdated_copy():
    async with auth_server() as server:
        root, postdated = server.root, issue_postdated(server.root, MANAGER)
        worker = root.issue(WORKER).credentials(root.certificate)
        server.set_trust(server.trust, postdated)
        assert isinstance(await diagnose_handshake(server.address, worker, 60), PostdatedManager)

        chain = LocalIssuer().backdate(get_signer(root), postdated.chain, datetime.now(UTC))
        server.set_trust(server.trust, replace(postdated, chain=chain))

        assert await server.call(worker) == WORKER.role


def test_root_that_is_rotated_while_the_clock_is_ahead_is_valid_after_its_correction():
    old, issuer = LocalIssuer().new_root(), LocalIssuer(lambda: datetime.now(UTC) + 80 * DAY)

    new = issuer.new_root(old.certificate).certificate

    for pem in (new, issuer.cross_sign(new, old)):
        assert load_certificate(pem.encode()).not_valid_before_utc < datetime.now(UTC)
