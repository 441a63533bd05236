"""The cluster's CA over real gRPC: which callers get which certificates."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from msgspec.structs import replace

from manager.ca.issue import NotAMember, NotOwnCertificate
from manager.nodes.operations import remove_node
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from protos.errors import translate_rpc_errors
from protos.skep.v1 import ca_pb2 as wire
from skep.api.errors import Forbidden, InvalidArgument, Unauthenticated, Unavailable
from skep.api.swarm_errors import FingerprintMismatch, InvalidJoinToken, NoLeader
from skep.api.types.nodes import NodeRole
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    load_certificate,
    new_csr,
    parse_identity,
)
from skep.pki.channels import Credentials, open_channel
from skep.pki.errors import BadSigningRequest
from skep.pki.join import derive_join_credentials
from skep.pki.keys import new_key
from skep.pki.tokens import format_unlock_key, new_join_token, parse_join_token
from skep.transport.any_stub import AnyStub
from tests.rpc.ca_harness import CaCluster, JoiningNode, ca_cluster, joining_nodes
from tests.support.authority import Authority

CLUSTER = "c1"


@pytest_asyncio.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[CaCluster]:
    """Yield a cluster of one manager."""
    async with ca_cluster(tmp_path) as harness:
        yield harness


@pytest_asyncio.fixture
async def node(cluster: CaCluster) -> AsyncIterator[JoiningNode]:
    """Yield a node that has not joined yet."""
    async with joining_nodes(cluster, "n1") as (new_node,):
        yield new_node


async def request_certificate(
    address: str, credentials: Credentials, request: wire.IssueNodeCertificateRequest
) -> wire.IssueNodeCertificateResponse:
    """Call IssueNodeCertificate directly, without the agent's client."""
    async with open_channel(address, credentials) as channel:
        with translate_rpc_errors():
            response: wire.IssueNodeCertificateResponse = await AnyStub(
                channel, "skep.v1.CA"
            ).IssueNodeCertificate(request, timeout=10)
    return response


def token_credentials(cluster: CaCluster, token: str) -> Credentials:
    """Return the credentials of a node that joins with this token."""
    return derive_join_credentials(
        parse_join_token(token), cluster.record.root.certificate.encode()
    )


def new_request(token: str = "", request: bytes | None = None) -> wire.IssueNodeCertificateRequest:
    """Return a request for a fresh key."""
    return wire.IssueNodeCertificateRequest(
        signing_request=request or new_csr(new_key()), token=token
    )


@pytest.mark.parametrize("role", [NodeRole.WORKER, NodeRole.MANAGER])
async def test_token_determines_the_role_of_the_new_node(
    cluster: CaCluster, node: JoiningNode, role: NodeRole
) -> None:
    root = cluster.record.root
    token = root.worker_token if role is NodeRole.WORKER else root.manager_token

    await node.join(token)

    (member,) = cluster.members
    assert (node.certificates.node_id, role) == (member.id, member.role)
    assert (member.spec.Role, member.spec.Availability) == (role.value, "active")
    assert role is node.certificates.role


async def test_retried_join_returns_the_same_node(cluster: CaCluster) -> None:
    token = cluster.record.root.worker_token
    request = new_request(token)

    first = await request_certificate(cluster.leader, token_credentials(cluster, token), request)
    second = await request_certificate(cluster.leader, token_credentials(cluster, token), request)

    assert first.node_id == second.node_id
    assert len(cluster.members) == 1


async def test_rotated_token_is_refused_and_makes_no_member(
    cluster: CaCluster, node: JoiningNode
) -> None:
    """Replay the token in a new handshake, and on a connection from before the rotation."""
    token = cluster.record.root.worker_token
    async with open_channel(cluster.leader, token_credentials(cluster, token)) as channel:
        with translate_rpc_errors():
            await AnyStub(channel, "skep.v1.CA").GetRootCertificate(
                wire.GetRootCertificateRequest(), timeout=10
            )

        await cluster.rotate_tokens()

        with pytest.raises((Unauthenticated, InvalidJoinToken)), translate_rpc_errors():
            await AnyStub(channel, "skep.v1.CA").IssueNodeCertificate(
                new_request(token), timeout=10
            )
    with pytest.raises(InvalidJoinToken):
        await node.join(token)
    assert cluster.members == []


async def test_valid_connection_with_another_token_in_the_request_is_refused(
    cluster: CaCluster,
) -> None:
    root = cluster.record.root
    guessed = new_join_token(b"").text()

    for token in ("", guessed, root.worker_token[:-1]):
        with pytest.raises(InvalidJoinToken):
            await request_certificate(
                cluster.leader, token_credentials(cluster, root.worker_token), new_request(token)
            )
    assert cluster.members == []


async def test_token_of_another_cluster_is_a_mismatch(
    cluster: CaCluster, node: JoiningNode
) -> None:
    with pytest.raises(FingerprintMismatch):
        await node.join(new_join_token(b"another root").text())


async def test_identity_and_extensions_in_the_csr_are_ignored(
    cluster: CaCluster,
) -> None:
    token = cluster.record.root.worker_token
    claimed = Identity("m1", CertificateRole.MANAGER, CLUSTER)
    request = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(claimed.subject())
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("swarm-manager")]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(new_key(), hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )

    response = await request_certificate(
        cluster.leader, token_credentials(cluster, token), new_request(token, request)
    )

    certificate = load_certificate(response.chain)
    assert parse_identity(certificate) == Identity(
        response.node_id, CertificateRole.WORKER, CLUSTER
    )
    assert response.node_id != "m1"
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["swarm-worker", response.node_id]


@pytest.mark.parametrize(
    "key", [rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP384R1()), None]
)
async def test_unusable_request_is_refused_and_makes_no_member(
    cluster: CaCluster, key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | None
) -> None:
    token = cluster.record.root.worker_token
    request = b"garbage"
    if key is not None:
        builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
        request = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    with pytest.raises(BadSigningRequest):
        await request_certificate(
            cluster.leader, token_credentials(cluster, token), new_request(token, request)
        )
    assert cluster.members == []


async def test_huge_request_is_refused(cluster: CaCluster) -> None:
    token = cluster.record.root.worker_token

    for size in (1 << 20, 8 << 20):
        with pytest.raises(InvalidArgument):
            await request_certificate(
                cluster.leader, token_credentials(cluster, token), new_request(token, b"A" * size)
            )
    assert cluster.members == []


async def test_unknown_availability_is_refused(cluster: CaCluster) -> None:
    token = cluster.record.root.worker_token
    request = new_request(token)
    request.availability = "sometimes"

    with pytest.raises(InvalidArgument):
        await request_certificate(cluster.leader, token_credentials(cluster, token), request)
    assert cluster.members == []


async def test_renewal_uses_the_callers_node_id_and_current_role(
    cluster: CaCluster, node: JoiningNode
) -> None:
    """Other fields of the request, even a manager token, are ignored."""
    root = cluster.record.root
    await node.join(root.worker_token)
    credentials = node.certificates.credentials
    assert credentials is not None

    response = await request_certificate(
        cluster.leader, credentials, new_request(root.manager_token)
    )

    expected = Identity(node.certificates.node_id, CertificateRole.WORKER, CLUSTER)
    assert parse_identity(load_certificate(response.chain)) == expected
    assert len(cluster.members) == 1


async def test_promoted_node_gets_a_managers_certificate(
    cluster: CaCluster, node: JoiningNode
) -> None:
    await node.join(cluster.record.root.worker_token)
    await update_node(cluster, node, lambda member: replace(member, role=NodeRole.MANAGER))
    node.start()

    node.certificates.request_renewal()
    await node.until(lambda: node.certificates.role is NodeRole.MANAGER)

    assert len(cluster.members) == 1


async def update_node(cluster: CaCluster, node: JoiningNode, transform: object) -> None:
    """Rewrite a node's object."""
    assert callable(transform)

    def rewrite(tx: Transaction) -> None:
        updated: Node = transform(tx.nodes.require(node.certificates.node_id))
        tx.nodes.update(updated)

    await cluster.env.store.update(rewrite)


async def test_removed_node_gets_no_certificate(cluster: CaCluster, node: JoiningNode) -> None:
    await node.join(cluster.record.root.worker_token)
    credentials = node.certificates.credentials
    assert credentials is not None

    await remove_node(cluster.env, node.certificates.node_id, force=True)

    with pytest.raises(Forbidden, match="removed"):
        await request_certificate(cluster.leader, credentials, new_request())


async def test_unknown_node_gets_no_certificate(cluster: CaCluster) -> None:
    """The certificate is genuine, but the store has no such node, as after a restore."""
    stranger = await cluster.credentials(Identity("ghost", CertificateRole.WORKER, CLUSTER))

    with pytest.raises(NotAMember, match="ghost is not a member"):
        await request_certificate(cluster.leader, stranger, new_request())


async def test_certificate_of_another_cluster_is_refused(cluster: CaCluster) -> None:
    root = Authority("swarm-ca")
    foreign = root.issue(Identity("m1", CertificateRole.MANAGER, CLUSTER)).credentials(
        root.certificate
    )
    foreign = Credentials(cluster.trust().roots_pem(), foreign.chain, foreign.key)

    with pytest.raises(Unavailable):
        await request_certificate(cluster.leader, foreign, new_request())


@pytest.mark.parametrize("caller_kind", ["worker", "joining"])
async def test_only_managers_may_get_the_unlock_key(
    cluster: CaCluster, node: JoiningNode, caller_kind: str
) -> None:
    root = cluster.record.root
    if caller_kind == "worker":
        await node.join(root.worker_token)
    credentials = node.certificates.credentials or token_credentials(cluster, root.manager_token)

    async with open_channel(cluster.leader, credentials) as channel:
        with pytest.raises(Forbidden), translate_rpc_errors():
            await AnyStub(channel, "skep.v1.CA").GetUnlockKey(
                wire.GetUnlockKeyRequest(), timeout=10
            )


async def test_manager_gets_the_unlock_key(cluster: CaCluster) -> None:
    def lock(tx: Transaction) -> None:
        tx.clusters.update(replace(tx.clusters.require(CLUSTER), unlock_key=b"k" * 32))

    await cluster.env.store.update(lock)
    credentials = await cluster.credentials(Identity("m2", CertificateRole.MANAGER, CLUSTER))

    async with open_channel(cluster.leader, credentials) as channel:
        response = await AnyStub(channel, "skep.v1.CA").GetUnlockKey(
            wire.GetUnlockKeyRequest(), timeout=10
        )

    assert format_unlock_key(b"k" * 32) == response.unlock_key


async def get_status(
    cluster: CaCluster, credentials: Credentials, node_id: str = "", request: bytes = b""
) -> wire.NodeCertificateStatusResponse:
    """Call NodeCertificateStatus."""
    message = wire.NodeCertificateStatusRequest(node_id=node_id, signing_request=request)
    async with open_channel(cluster.leader, credentials) as channel:
        with translate_rpc_errors():
            response: wire.NodeCertificateStatusResponse = await AnyStub(
                channel, "skep.v1.CA"
            ).NodeCertificateStatus(message, timeout=10)
    return response


async def test_status_is_returned_to_the_node_itself_and_to_managers(
    cluster: CaCluster, node: JoiningNode
) -> None:
    await node.join(cluster.record.root.worker_token)
    credentials = node.certificates.credentials
    assert credentials is not None
    node_id = node.certificates.node_id
    manager = await cluster.credentials(Identity("m2", CertificateRole.MANAGER, CLUSTER))
    other = await cluster.credentials(Identity("w9", CertificateRole.WORKER, CLUSTER))

    assert credentials.chain == (await get_status(cluster, credentials)).chain
    assert credentials.chain == (await get_status(cluster, manager, node_id)).chain
    with pytest.raises(NotOwnCertificate):
        await get_status(cluster, other, node_id)
    with pytest.raises(NotAMember):
        await get_status(cluster, other)


async def test_status_is_returned_to_a_joining_node_that_sends_its_csr(cluster: CaCluster) -> None:
    token = cluster.record.root.worker_token
    request = new_request(token)
    first = await request_certificate(cluster.leader, token_credentials(cluster, token), request)

    status = await get_status(
        cluster, token_credentials(cluster, token), first.node_id, request.signing_request
    )

    assert first.chain == status.chain
    for wrong in (b"", new_csr(new_key())):
        with pytest.raises(NotOwnCertificate):
            await get_status(cluster, token_credentials(cluster, token), first.node_id, wrong)


async def test_only_managers_may_request_on_behalf_of_others(
    cluster: CaCluster, node: JoiningNode
) -> None:
    await node.join(cluster.record.root.worker_token)
    credentials = node.certificates.credentials
    assert credentials is not None
    request = new_request()
    request.on_behalf_of.node_id, request.on_behalf_of.role = "m1", "swarm-manager"

    for caller in (credentials, token_credentials(cluster, cluster.record.root.manager_token)):
        with pytest.raises(Forbidden, match="on behalf"):
            await request_certificate(cluster.leader, caller, request)


async def test_follower_forwards_requests_to_the_leader(tmp_path: Path) -> None:
    async with ca_cluster(tmp_path, 2) as cluster, joining_nodes(cluster, "n1") as (node,):
        follower = cluster.servers[1].address

        await node.join(cluster.record.root.worker_token, follower)

        first = node.certificates.credentials
        node.start(follower)
        node.certificates.request_renewal()
        await node.until(lambda: node.certificates.credentials != first)
        assert [member.id for member in cluster.members] == [node.certificates.node_id]


async def test_follower_without_a_leader_fails_immediately(tmp_path: Path) -> None:
    async with ca_cluster(tmp_path, 2) as cluster, joining_nodes(cluster, "n1") as (node,):
        follower = cluster.servers[1]
        follower.leadership.set_leader(is_leader=False, leader_address=None)

        with pytest.raises(NoLeader):
            await node.join(cluster.record.root.worker_token, follower.address)


async def test_request_is_forwarded_at_most_once(tmp_path: Path) -> None:
    """Each of two managers believes that the other is the leader."""
    async with ca_cluster(tmp_path, 2) as cluster, joining_nodes(cluster, "n1") as (node,):
        first, second = cluster.servers
        first.leadership.set_leader(is_leader=False, leader_address=second.address)
        second.leadership.set_leader(is_leader=False, leader_address=first.address)

        with pytest.raises(NoLeader):
            await node.join(cluster.record.root.worker_token, first.address)
