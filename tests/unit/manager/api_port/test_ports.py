"""The leader chooses each certificate's CA and names, and believes no other names in a report."""

from __future__ import annotations

import ssl
from contextlib import suppress
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from manager.api_port.core.status import build_status
from manager.api_port.ports import ApiPorts, issue_certificate
from manager.state.queries.api_port import build_order
from manager.state.refs import get_cluster
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict
from skep.api.http.server_tls import LoginTls
from skep.api.types.auth.api_port import ApiPortReport, ApiPortState
from skep.api.types.nodes import NodeState
from skep.pki.certificates import load_certificate, new_csr
from skep.pki.errors import BadCertificate
from skep.pki.keys import key_to_pem, new_key
from skep.pki.trust import TrustStore
from tests.fakes.small_cluster import small_cluster

KEY = new_key()


@pytest.fixture
async def cluster():
    async with small_cluster(workers=2) as cluster:
        cluster.now_ns = int(datetime.now(UTC).timestamp()) * 10**9
        await set_labels(cluster, {"skep.tls.workers": "on", "skep.tls.names": "lb.example.com"})
        yield cluster


async def set_labels(cluster, labels):
    def change(tx):
        stored = get_cluster(tx.clusters)
        spec = replace(stored.spec, Labels={"skep.tls": "on", **labels})
        tx.clusters.update(replace(stored, spec=spec))

    await cluster.store.update(change)


async def change_node(cluster, node_id, *, hostname=None, labels=None, **status):
    def change(tx):
        node = tx.nodes.require(node_id)
        description = replace(node.description, Hostname=hostname or node.description.Hostname)
        spec, new_status = replace(node.spec, Labels=labels or {}), replace(node.status, **status)
        tx.nodes.update(replace(node, description=description, spec=spec, status=new_status))

    await cluster.store.update(change)


async def issue(cluster, node_id):
    return await issue_certificate(cluster.store, node_id, new_csr(KEY), cluster.store.now_ns())


def get_order(cluster, node_id):
    view = cluster.store.view()
    return build_order(get_cluster(view.clusters), view.nodes.require(node_id))


def shake_hands(signed, authority, host):
    """Verify a certificate as strictly as Python 3.13 does by default."""
    tls, context = LoginTls(), ssl.create_default_context(cadata=authority)
    tls.set_certificate(signed.certificate.encode(), key_to_pem(KEY))
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname=host)
    server = tls.get_context().wrap_bio(to_server, to_client, server_side=True)
    for peer in (client, server):
        with suppress(ssl.SSLWantReadError):
            peer.do_handshake()
    client.do_handshake()


async def test_manager_passes_strict_verification_under_each_name(cluster):
    signed = await issue(cluster, "m1")

    for name in signed.names:
        shake_hands(signed, signed.authority, name)
    assert signed.names == (
        "lb.example.com",
        "10.0.0.1",
        "host-m1",
        "localhost",
        "127.0.0.1",
        "::1",
    )
    assert signed.revision == get_order(cluster, "m1").revision


async def test_worker_cannot_pose_as_a_manager_under_a_name_that_the_cluster_does_not_know(cluster):
    await change_node(cluster, "w1", hostname="future-manager")

    manager, worker = await issue(cluster, "m1"), await issue(cluster, "w1")

    shake_hands(worker, worker.authority, "future-manager")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(worker, manager.authority, "future-manager")


@pytest.mark.parametrize(
    "name",
    ["HOST-M1", "lb.example.com.", "10.0.0.1", "localhost", "host-w1", "*.example.com", "1.1"],
)
async def test_worker_does_not_get_a_foreign_or_invalid_name(cluster, name):
    await change_node(cluster, "w2", hostname=name)

    assert (await issue(cluster, "w2")).names == ("10.0.1.2",)
    assert (await issue(cluster, "w1")).names == ("10.0.1.1", "host-w1")


async def test_assigned_name_overrules_an_older_worker(cluster):
    await change_node(cluster, "w2", labels={"skep.tls.names": "host-w1"})

    assert (await issue(cluster, "w1")).withheld_names == ("host-w1",)
    assert (await issue(cluster, "w2")).names == ("host-w1", "10.0.1.2", "host-w2")


async def test_machine_that_joins_again_gets_its_names_once_its_old_node_is_down(cluster):
    await change_node(cluster, "w2", hostname="host-w1", Addr="10.0.1.1")
    with pytest.raises(Conflict, match="other nodes have its host name"):
        await issue(cluster, "w2")

    await change_node(cluster, "w1", State=NodeState.DOWN)

    assert (await issue(cluster, "w2")).names == ("10.0.1.1", "host-w1")


async def test_worker_gets_nothing_unless_workers_are_on(cluster):
    await set_labels(cluster, {})

    assert get_order(cluster, "w1") is None
    with pytest.raises(Conflict, match="no TLS port"):
        await issue(cluster, "w1")


async def test_server_certificate_identifies_no_node(cluster):
    root = get_cluster(cluster.store.view().clusters).root.certificate
    certificate = load_certificate((await issue(cluster, "m1")).certificate.encode())

    with pytest.raises(BadCertificate):
        TrustStore((load_certificate(root.encode()),)).identify(certificate)


async def test_new_address_demands_a_new_certificate(cluster):
    before = await issue(cluster, "m1")

    await change_node(cluster, "m1", Addr="10.0.0.7")

    assert get_order(cluster, "m1").revision != before.revision
    assert "10.0.0.7" in (await issue(cluster, "m1")).names


async def test_status_takes_only_a_nodes_own_names_and_current_reports(cluster):
    ports = ApiPorts(cluster.store, SimpleNamespace(attach=lambda *_: None))
    order, names = get_order(cluster, "w1"), ("elsewhere.example.com", "host-w1")
    ports.record("w1", "s", ApiPortReport(order=order, state=ApiPortState.SERVING, names=names))
    await change_node(cluster, "w2", State=NodeState.DOWN)

    def list_workers():
        nodes = build_status(cluster.store.view(), ports.reports, UNRESTRICTED).Nodes
        return [(node.State.value, node.Names) for node in nodes if not node.IsManager]

    assert list_workers() == [("serving", ["host-w1"]), ("down", [])]
    await set_labels(cluster, {"skep.tls.workers": "on", "skep.tls.port": "8443"})
    assert list_workers() == [("pending", []), ("down", [])]
    await set_labels(cluster, {})
    assert list_workers() == [("closing", [])]


async def test_status_names_a_node_of_an_old_release(cluster):
    def change(tx):
        node = tx.nodes.require("w1")
        engine = replace(node.description.Engine, EngineVersion="0.3.0")
        resources = replace(node.description.Resources, NanoCPUs=10**9, MemoryBytes=1 << 30)
        description = replace(node.description, Engine=engine, Resources=resources)
        tx.nodes.update(replace(node, description=description))

    await cluster.store.update(change)

    nodes = build_status(cluster.store.view(), {}, UNRESTRICTED).Nodes
    assert [node.ID for node in nodes if node.State is ApiPortState.OUTDATED] == ["w1"]
