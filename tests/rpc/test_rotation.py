"""Root CA rotation over real gRPC: every node ends up on the new root."""

from __future__ import annotations

import dataclasses
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import pytest_asyncio
from msgspec.structs import replace

from manager.ca.local_issuer import LocalIssuer
from manager.nodes.operations import remove_node
from skep.api.swarm_errors import FingerprintMismatch
from skep.api.types.swarm import CAConfig
from skep.pki.handshake_errors import CertificateRejected, UntrustedManager, diagnose_handshake
from tests.rpc.ca_harness import CaCluster, JoiningNode, ca_cluster, joining_nodes
from tests.support.waiting import until


@pytest_asyncio.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[CaCluster]:
    """Yield a cluster of two managers."""
    async with ca_cluster(tmp_path, 2) as harness:
        yield harness


@pytest_asyncio.fixture
async def nodes(cluster: CaCluster) -> AsyncIterator[list[JoiningNode]]:
    """Yield three running nodes that have joined."""
    async with AsyncExitStack() as stack:
        members = await stack.enter_async_context(joining_nodes(cluster, "n1", "n2", "n3"))
        for node in members:
            await node.join(cluster.record.root.worker_token)
            node.start()
        await until(lambda: all(has_reported_tls_info(cluster, node) for node in members))
        yield members


def has_reported_tls_info(cluster: CaCluster, node: JoiningNode) -> bool:
    """Return whether the store has the node's current TLS info."""
    member = cluster.env.store.view().nodes.require(node.certificates.node_id)
    return member.description.TLSInfo == node.certificates.tls_info()


def is_rotating(cluster: CaCluster) -> bool:
    """Return whether a rotation is in progress."""
    return cluster.record.root.rotation is not None


def issuer_of(node: JoiningNode) -> bytes:
    """Return the key of the root that signed a node's certificate."""
    return node.certificates.tls_info().CertIssuerPublicKey


async def wait_for_rotation(cluster: CaCluster) -> None:
    """Wait until the rotation has completed, and all managers have the new root."""
    await until(lambda: not is_rotating(cluster))
    roots = cluster.trust().roots
    await until(lambda: all(server.trusted == roots for server in cluster.servers))


async def test_all_nodes_renew_and_the_tokens_pin_the_new_root(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    before = cluster.record.root

    await cluster.rotate()
    await wait_for_rotation(cluster)

    after = cluster.record.root
    assert after.certificate != before.certificate
    assert after.digest == cluster.env.issuer.digest(after.certificate)
    assert not {after.worker_token, after.manager_token} & {
        before.worker_token,
        before.manager_token,
    }
    assert len({issuer_of(node) for node in nodes}) == 1
    await until(
        lambda: all(node.certificates.tls_info().TrustRoot == after.certificate for node in nodes)
    )


async def test_old_token_works_until_the_rotation_completes(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    token = cluster.record.root.worker_token
    await nodes[0].stop()
    await cluster.rotate()
    await until(lambda: len({issuer_of(node) for node in nodes[1:]} - {issuer_of(nodes[0])}) == 1)

    async with joining_nodes(cluster, "during", "after", "late") as (during, after, late):
        await during.join(token)
        during.start()
        assert issuer_of(during) == issuer_of(nodes[1])

        await nodes[0].restart()
        await wait_for_rotation(cluster)

        with pytest.raises(FingerprintMismatch):
            await late.join(token)
        await after.join(cluster.record.root.worker_token)
        assert issuer_of(after) == issuer_of(during)


async def test_node_that_was_down_reconnects_with_the_old_root_and_renews(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    offline, *others = nodes
    await offline.stop()
    before = issuer_of(offline)

    await cluster.rotate()
    await until(lambda: all(issuer_of(node) != before for node in others))
    assert is_rotating(cluster)

    await offline.restart()
    await wait_for_rotation(cluster)

    assert issuer_of(offline) == issuer_of(others[0])


async def test_removed_node_does_not_block_the_rotation_and_gets_a_diagnosis(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    offline = nodes[0]
    await offline.stop()
    await cluster.rotate()

    await remove_node(cluster.env, offline.certificates.node_id, force=True)
    await wait_for_rotation(cluster)

    await offline.certificates.load()
    credentials = offline.certificates.credentials
    assert credentials is not None
    error = await diagnose_handshake(cluster.leader, credentials)
    assert isinstance(error, UntrustedManager)
    assert "root certificate was rotated while the node was away" in error.message


async def test_diagnosis_distinguishes_rejection_from_no_response(
    cluster: CaCluster, nodes: list[JoiningNode], unused_tcp_port: int
) -> None:
    credentials = nodes[0].certificates.credentials
    assert credentials is not None
    stranger = LocalIssuer().new_root()
    await cluster.rotate()
    await wait_for_rotation(cluster)
    now = cluster.trust().roots_pem()

    rejected = await diagnose_handshake(cluster.leader, dataclasses.replace(credentials, roots=now))
    unreachable = await diagnose_handshake(f"127.0.0.1:{unused_tcp_port}", credentials)
    other = await diagnose_handshake(
        cluster.leader, dataclasses.replace(credentials, roots=stranger.certificate.encode())
    )
    renewed = nodes[0].certificates.credentials
    assert renewed is not None
    healthy = await diagnose_handshake(cluster.leader, renewed)

    assert isinstance(rejected, CertificateRejected)
    assert isinstance(other, UntrustedManager)
    assert (unreachable, healthy) == (None, None)


async def test_rotation_is_superseded_by_another(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    """Nodes that already moved to the superseded root move on to the next one."""
    offline, *others = nodes
    await offline.stop()
    old = issuer_of(offline)
    await cluster.rotate()
    dropped = cluster.record.root.rotation
    await until(lambda: all(issuer_of(node) != old for node in others))
    middle = issuer_of(others[0])

    await cluster.rotate()
    await until(lambda: all(issuer_of(node) not in (old, middle) for node in others))
    await offline.restart()
    await wait_for_rotation(cluster)

    assert dropped is not None
    assert cluster.record.root.certificate not in (dropped.certificate,)
    assert len({issuer_of(node) for node in nodes}) == 1


async def test_node_with_a_certificate_of_a_superseded_root_recovers(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    """The node renewed during the first rotation, and was down when the second began."""
    offline, blocker, _ = nodes
    await blocker.stop()
    old = issuer_of(offline)
    await cluster.rotate()
    await until(lambda: issuer_of(offline) != old)
    await offline.stop()

    await cluster.rotate()
    await blocker.restart()
    assert is_rotating(cluster)
    await offline.restart()
    await wait_for_rotation(cluster)

    assert len({issuer_of(node) for node in nodes}) == 1


async def test_rotation_can_be_reverted(cluster: CaCluster, nodes: list[JoiningNode]) -> None:
    """Rotating to the current root returns all nodes to it, and keeps the tokens."""
    before = cluster.record.root
    offline, *others = nodes
    old = issuer_of(offline)
    await offline.stop()
    await cluster.rotate()
    await until(lambda: all(issuer_of(node) != old for node in others))

    config = replace(cluster.record.spec.CAConfig, SigningCACert=before.certificate)
    await cluster.rotate(config)
    await until(lambda: all(issuer_of(node) == old for node in others))

    assert not is_rotating(cluster)
    assert (before.certificate, before.key, before.worker_token) == (
        cluster.record.root.certificate,
        cluster.record.root.key,
        cluster.record.root.worker_token,
    )


async def test_rotation_to_a_user_supplied_root(
    cluster: CaCluster, nodes: list[JoiningNode]
) -> None:
    """The new root has the same subject as the current one."""
    custom_root = LocalIssuer().new_root()

    await cluster.rotate(
        CAConfig(SigningCACert=custom_root.certificate, SigningCAKey=custom_root.key)
    )
    await wait_for_rotation(cluster)

    assert (custom_root.certificate, custom_root.key) == (
        cluster.record.root.certificate,
        cluster.record.root.key,
    )
    assert cluster.record.spec.CAConfig.SigningCAKey == ""
    assert len({issuer_of(node) for node in nodes}) == 1


async def test_rotation_without_nodes_completes_immediately(tmp_path: Path) -> None:
    async with ca_cluster(tmp_path) as cluster:
        before = cluster.record.root.certificate

        await cluster.rotate()
        await wait_for_rotation(cluster)

        assert before != cluster.record.root.certificate
