"""The findings of `skep status` about autoscalers, certificates, volumes and root rotation."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from manager.ca.core.rotation import request_renewal
from manager.services.create import create_service
from manager.state.core.transaction import Transaction
from manager.state.objects.certificate import Certificate, OrderFailure, certificate_id
from manager.state.objects.cluster import RootRotation
from skep.api.types.monitoring.overview import Finding
from tests.fakes.acme import https_cluster, https_spec
from tests.fakes.small_cluster import NOW_NS, small_cluster
from tests.fakes.web_certificates import make_certificate
from tests.rpc.ca_harness import new_short_rsa_root
from tests.stateful.specs import KINDS
from tests.unit.manager.autoscale.simulation import QUERY, Simulation, stack_spec
from tests.unit.manager.monitoring.overview.core.shop import list_findings


@pytest.fixture
def sim() -> Iterator[Simulation]:
    simulation = Simulation(node_cores=2)
    yield simulation
    simulation.cluster.close()


def summarize(findings: list[Finding]) -> list[str]:
    return [f"{finding.Level} {finding.Reason}" for finding in findings]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("backlog", "max_replicas", "cause"),
    [(None, 4, "query"), (90, 4, "max"), (90, 9, "tasks without a node: 3")],
    ids=["no data", "at the maximum", "no node"],
)
def test_autoscaler_that_cannot_scale_is_an_error_until_it_can(
    sim: Simulation, backlog: int | None, max_replicas: int, cause: str
) -> None:
    metrics = sim.cluster.leader.metrics.values
    metrics["backlog"] = backlog
    sim.deploy(stack_spec({**QUERY, "max": max_replicas}))
    sim.run(60)

    finding = list_findings(sim.cluster.env, "service")[-1]
    assert (summarize([finding]), finding.Name) == (["error cannot-scale"], "web")
    assert cause in finding.Message
    assert finding.Command == "skep autoscale status web"

    metrics["backlog"] = 20
    sim.run(400)

    assert list_findings(sim.cluster.env, "service") == []


def test_stateful_slot_waits_for_its_volume_while_its_node_is_down(sim: Simulation) -> None:
    cluster = sim.cluster
    cluster.call(create_service(cluster.env, replace(KINDS["stateful"], Name="db")))
    cluster.wait(2)
    node_id = next(claim.node_id for claim in cluster.view.claims if claim.slot == 1)
    cluster.cut_off(node_id, loses_power=True)
    cluster.wait(120)

    (finding,) = list_findings(cluster.env, "service")
    assert (summarize([finding]), finding.Command) == (["error volume"], "skep volume homes")
    assert finding.Message == (
        f"1 of 2 tasks run: waits for the volume data-1 on host-{node_id}, which is down"
    )

    cluster.reconnect(node_id)
    cluster.wait(60)

    assert list_findings(cluster.env, "service") == []


@pytest.mark.parametrize(("age_days", "texts"), [(1, []), (80, ["expires"]), (91, ["expired"])])
async def test_certificate_in_a_secret_is_an_error_near_its_end(
    age_days: int, texts: list[str]
) -> None:
    async with https_cluster() as cluster:
        await cluster.add_secret("tls", make_certificate("a.test", start_ns=NOW_NS).pem)
        await cluster.services.create(https_spec("a.test", "tls"))

        findings = list_findings(cluster.env, "gateway", age_days)

    assert summarize(findings) == ["error gateway"] * len(texts)
    for finding, text in zip(findings, texts, strict=True):
        assert finding.Message.startswith(f"the certificate in secret tls {text} at ")


async def test_certificate_order_is_progress_until_it_fails() -> None:
    failure = OrderFailure(reason="no such host", at_ns=NOW_NS, count=1, settings="")
    failed = Certificate(id=certificate_id("a.test"), host="a.test", failure=failure)
    async with https_cluster() as cluster:
        await cluster.stop()
        await cluster.services.create(https_spec("a.test", "acme"))
        assert summarize(list_findings(cluster.env, "gateway")) == ["progress ordering"]

        await cluster.env.store.update(lambda tx: tx.certificates.create(failed))

        (finding,) = list_findings(cluster.env, "gateway")

    assert (summarize([finding]), finding.Command) == (["error gateway"], "skep gateway status")
    assert finding.Message.startswith("a.test has no certificate from the CA yet: no such host")


async def test_root_rotation_names_the_nodes_that_must_renew() -> None:
    def rotate(tx: Transaction) -> None:
        (swarm,) = tx.clusters
        root = replace(swarm.root, rotation=RootRotation(certificate="new"))
        tx.clusters.update(replace(swarm, root=root))
        tx.nodes.update(request_renewal(tx.nodes.require("w2")))

    async with small_cluster(workers=2) as cluster:
        assert list_findings(cluster.env, "cluster") == []

        await cluster.store.update(rotate)

        (finding,) = list_findings(cluster.env, "cluster")

    assert summarize([finding]) == ["progress root-rotation"]
    assert finding.Message == "the root CA is being rotated; waits for host-w2"


async def test_root_with_a_short_rsa_key_is_accepted_with_a_warning() -> None:
    with capture_logs() as logs:
        weak = new_short_rsa_root()

    def install(tx: Transaction) -> None:
        (swarm,) = tx.clusters
        tx.clusters.update(replace(swarm, root=replace(swarm.root, certificate=weak.certificate)))

    async with small_cluster() as cluster:
        await cluster.store.update(install)
        (finding,) = list_findings(cluster.env, "cluster")

    assert [entry["event"] for entry in logs] == ["ca.weak_root"]
    assert summarize([finding]) == ["warning weak-root"]
    assert "RSA key of 1024 bits" in finding.Message


async def test_service_in_maintenance_is_listed_among_the_changes(shop):
    await shop.add_service("web")
    service = shop.cluster.store.view().services.require("web")
    labels = {"skep.http.port": "80", "skep.http.maintenance": "true"}
    await shop.put(replace(service, spec=replace(service.spec, Labels=labels)))

    assert [(f.Name, f.Reason) for f in shop.inspect().Changes] == [("web", "maintenance")]
