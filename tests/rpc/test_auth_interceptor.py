"""Authentication and authorization on the managers' port, over real TLS.

One port serves both members and joining nodes, and requires a client certificate from all. Roots,
tokens and the server's certificate can change without a restart.
"""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import pytest_asyncio

from skep.api.cluster_errors import NoSuchNode
from skep.api.errors import Forbidden, Unauthenticated, Unavailable, Unsupported
from skep.pki.certificates import CertificateRole, Identity, to_der, to_pem
from skep.pki.channels import Credentials, open_channel
from skep.pki.errors import CertificateExpired
from skep.pki.join import derive_join_ca, derive_join_credentials
from skep.pki.manager_channel import open_manager_channel
from skep.pki.tokens import new_join_token
from skep.pki.trust import TrustStore
from tests.rpc.auth_server import (
    CLUSTER,
    MANAGER,
    WORKER,
    AuthServer,
    auth_server,
    call_method,
    call_stream,
)
from tests.support.authority import DAY, Authority, name


@pytest_asyncio.fixture
async def server() -> AsyncIterator[AuthServer]:
    """Yield a running server."""
    async with auth_server() as instance:
        yield instance


def credentials_for(
    server: AuthServer, identity: Identity, valid_for: timedelta = DAY
) -> Credentials:
    """Return credentials issued by the cluster's root."""
    return server.root.issue(identity, valid_for).credentials(server.root.certificate)


@pytest.mark.parametrize("identity", [MANAGER, WORKER])
async def test_node_is_identified_by_its_certificate(
    server: AuthServer, identity: Identity
) -> None:
    assert identity.role == await server.call(credentials_for(server, identity))


async def test_join_token_allows_only_join_methods(server: AuthServer) -> None:
    join_certificate = derive_join_credentials(server.token, to_pem(server.root.certificate))

    assert await server.call(join_certificate) == CertificateRole.JOIN
    for method in ("/t/Nodes", "/t/Managers"):
        with pytest.raises(Forbidden):
            await server.call(join_certificate, method)


async def test_token_holder_cannot_forge_a_role(server: AuthServer) -> None:
    """The holder can sign any subject with the token's CA, so the subject must be ignored."""
    holder = Authority("holder")
    server.set_trust(TrustStore((server.root.certificate,), (holder.certificate,)))
    forged = holder.issue(MANAGER).credentials(server.root.certificate)

    assert await server.call(forged) == CertificateRole.JOIN
    with pytest.raises(Forbidden):
        await server.call(forged, "/t/Managers")


@pytest.mark.parametrize("method", ["/t/Managers", "/t/Unlisted"])
async def test_worker_cannot_call_manager_or_unlisted_methods(
    server: AuthServer, method: str
) -> None:
    with pytest.raises(Forbidden, match=f"swarm-worker may not call {method}"):
        await server.call(credentials_for(server, WORKER), method)


async def test_unlisted_method_is_forbidden_for_managers_too(server: AuthServer) -> None:
    with pytest.raises(Forbidden):
        await server.call(credentials_for(server, MANAGER), "/t/Unlisted")


async def test_absent_method_is_unsupported(server: AuthServer) -> None:
    with pytest.raises(Unsupported):
        await server.call(credentials_for(server, MANAGER), "/t/Absent")


async def test_certificate_of_another_root_fails_the_handshake(server: AuthServer) -> None:
    foreign = Authority("root").issue(MANAGER).credentials(server.root.certificate)

    with pytest.raises(Unavailable):
        await server.call(foreign)


async def test_certificate_of_another_cluster_by_the_same_root_is_refused(
    server: AuthServer,
) -> None:
    other = Identity("manager1", CertificateRole.MANAGER, "cluster2")

    with pytest.raises(Unauthenticated, match="another cluster"):
        await server.call(credentials_for(server, other))


async def test_certificate_that_names_no_node_is_refused(server: AuthServer) -> None:
    issued = server.root.issue_to(name(CN="node1"))

    with pytest.raises(Unauthenticated):
        await server.call(issued.credentials(server.root.certificate))


async def test_chain_with_a_malformed_certificate_is_refused(server: AuthServer) -> None:
    """OpenSSL ignores a certificate that it does not need, here of the undefined version 6."""
    malformed = to_der(Authority("other").certificate).replace(
        bytes.fromhex("a003020102"), bytes.fromhex("a003020105"), 1
    )
    credentials = server.root.issue(WORKER).credentials(server.root.certificate)
    chain = credentials.chain + ssl.DER_cert_to_PEM_cert(malformed).encode()

    async with open_manager_channel(server.address, replace(credentials, chain=chain)) as channel:
        with pytest.raises(Unauthenticated, match="malformed"):
            await channel.unary_unary("/t/All")(b"")


async def test_expired_certificate_is_refused_with_its_date(server: AuthServer) -> None:
    with pytest.raises(CertificateExpired, match=r"expired, at \d{4}-"):
        await server.call(credentials_for(server, MANAGER, -DAY))


async def test_connection_does_not_outlive_its_certificate(server: AuthServer) -> None:
    async with open_channel(server.address, credentials_for(server, WORKER)) as channel:
        assert await call_method(channel) == CertificateRole.WORKER

        server.now = datetime.now(UTC) + 2 * DAY

        with pytest.raises(Unauthenticated, match="expired"):
            await call_method(channel)


async def test_nodes_are_accepted_again_after_a_clock_jump_is_corrected(server: AuthServer) -> None:
    async with open_channel(server.address, credentials_for(server, WORKER)) as channel:
        server.now = datetime.now(UTC) + 365 * DAY
        with pytest.raises(Unauthenticated):
            await call_method(channel)

        server.now = None

        assert await call_method(channel) == CertificateRole.WORKER


async def test_rotated_token_is_refused_and_the_new_one_works(server: AuthServer) -> None:
    root = server.root.certificate
    old, new = server.token, new_join_token(to_der(root))
    assert await server.call(derive_join_credentials(old, to_pem(root))) == CertificateRole.JOIN

    server.set_trust(TrustStore((root,), (derive_join_ca(new),)))

    assert await server.call(derive_join_credentials(new, to_pem(root))) == CertificateRole.JOIN
    with pytest.raises(Unavailable):
        await server.call(derive_join_credentials(old, to_pem(root)))


async def test_rotated_token_is_refused_on_an_open_connection(server: AuthServer) -> None:
    root = server.root.certificate
    async with open_channel(
        server.address, derive_join_credentials(server.token, to_pem(root))
    ) as channel:
        assert await call_method(channel) == CertificateRole.JOIN

        server.set_trust(TrustStore((root,), ()))

        with pytest.raises(Unauthenticated):
            await call_method(channel)


async def test_removed_node_is_refused_on_an_open_connection(server: AuthServer) -> None:
    async with open_channel(server.address, credentials_for(server, WORKER)) as channel:
        assert await call_method(channel) == CertificateRole.WORKER

        server.members.removed.add(WORKER.node_id)

        with pytest.raises(Forbidden, match="was removed"):
            await call_method(channel)


async def test_demoted_manager_has_a_workers_rights(server: AuthServer) -> None:
    """The certificate keeps the manager role until the node renews it."""
    server.members.workers.add(MANAGER.node_id)

    assert await server.call(credentials_for(server, MANAGER)) == CertificateRole.WORKER
    with pytest.raises(Forbidden):
        await server.call(credentials_for(server, MANAGER), "/t/Managers")


async def test_server_changes_its_root_and_certificate_while_it_serves(server: AuthServer) -> None:
    old, new = server.root, Authority("next")
    both = TrustStore((old.certificate, new.certificate))
    async with open_channel(server.address, credentials_for(server, WORKER)) as channel:
        assert await call_method(channel) == CertificateRole.WORKER

        server.set_trust(both, new.issue(MANAGER).credentials(*both.roots))

        renewed = new.issue(WORKER).credentials(new.certificate)
        assert await server.call(renewed) == CertificateRole.WORKER
        assert (
            await call_method(channel) == CertificateRole.WORKER
        )  # the open connection stays usable

        server.set_trust(TrustStore((new.certificate,)))

        with pytest.raises(Unauthenticated):
            await call_method(channel)
        with pytest.raises(Unavailable):
            await server.call(old.issue(WORKER).credentials(*both.roots))


async def test_client_refuses_a_server_with_a_worker_certificate(server: AuthServer) -> None:
    """The certificate is refused even though the trusted root signed it."""
    server.set_trust(server.trust, credentials_for(server, WORKER))

    with pytest.raises(Unavailable):
        await server.call(credentials_for(server, WORKER))


async def test_client_refuses_a_manager_of_another_root(server: AuthServer) -> None:
    credentials = server.root.issue(WORKER).credentials(Authority("root").certificate)

    with pytest.raises(Unavailable):
        await server.call(credentials)


async def test_stream_knows_its_caller_and_its_role_is_checked(server: AuthServer) -> None:
    async with open_channel(server.address, credentials_for(server, MANAGER)) as channel:
        assert await call_stream(channel) == ["manager1"] * 3

    async with open_channel(server.address, credentials_for(server, WORKER)) as channel:
        with pytest.raises(Forbidden):
            await call_stream(channel)


async def test_error_is_raised_again_at_the_caller(server: AuthServer) -> None:
    with pytest.raises(NoSuchNode) as raised:
        await server.call(credentials_for(server, MANAGER), "/t/Raise")

    assert NoSuchNode("n1").message == raised.value.message


def test_fixture_identities_belong_to_the_fixture_cluster() -> None:
    assert CLUSTER == MANAGER.cluster_id == WORKER.cluster_id
