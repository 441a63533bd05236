"""The routes and problems of `skep gateway status`, and the metric of expiry."""

from __future__ import annotations

from manager.access.core.view import ScopedView
from manager.gateway.core.status import build_gateway_status
from manager.monitoring.metrics import build_certificate_gauges
from manager.services.remove import remove_service
from manager.state.queries.node_status import mark_down
from skep.api.types.networking.gateway import GatewayReport, RouteStatus
from tests.fakes.acme import DAY_S, https_cluster, https_spec
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.web_certificates import make_certificate

EXPIRY = "2024-02-12T22:13:20Z"


async def test_status_lists_routes_and_warns_before_a_secret_expires():
    async with https_cluster() as cluster:
        await cluster.add_secret("tls", make_certificate("a.test", start_ns=NOW_NS).pem)
        await cluster.services.create(https_spec("a.test", "tls"))
        await cluster.services.create(https_spec("b.test/api", None, "api"))
        view = cluster.services.store.view()

    status = build_gateway_status(view, {}, NOW_NS + 75 * DAY_S * 10**9)
    assert status.Routes == [
        RouteStatus(
            Service="web", Port=80, Host="a.test", Certificate="secret tls", ExpiresAt=EXPIRY
        ),
        RouteStatus(Service="api", Port=80, Host="b.test", Path="/api"),
    ]
    assert status.Problems == []
    assert build_gateway_status(view, {}, NOW_NS + 77 * DAY_S * 10**9).Problems == [
        f"the certificate in secret tls expires at {EXPIRY}: replace it with `skep secret rotate`"
    ]
    assert build_certificate_gauges(view)[0].values == [
        (("a.test", "secret tls"), NOW_NS / 1e9 + 90 * DAY_S)
    ]


async def test_problems_of_nodes_that_are_down_removed_or_without_gateway_are_left_out():
    reports = dict.fromkeys(("w1", "w2", "removed"), GatewayReport(problem="no haproxy"))
    async with https_cluster() as cluster:
        service_id = await cluster.services.create(https_spec("a.test", None))
        await cluster.until(lambda: cluster.services.cluster.node("w2").gateway_networks)
        await cluster.until(lambda: cluster.services.cluster.node("w1").gateway_networks)
        await cluster.services.cluster.change_node("w2", mark_down)
        status = build_gateway_status(cluster.services.store.view(), reports, NOW_NS)
        assert status.Problems == ["node host-w1: no haproxy"]

        await remove_service(cluster.env, service_id)
        await cluster.until(lambda: not cluster.services.cluster.node("w1").gateway_networks)
        assert build_gateway_status(cluster.services.store.view(), reports, NOW_NS).Problems == []


async def test_scope_sees_no_problems_of_other_scopes_routes():
    async with https_cluster() as cluster:
        service_id = await cluster.services.create(https_spec("a.test", None))
        await cluster.until(lambda: cluster.services.cluster.node("w1").gateway_networks)
        reports = {"w1": GatewayReport(problem=f"service {service_id}: a.test; it is not served")}
        view = cluster.services.store.view()

    assert len(build_gateway_status(view, reports, NOW_NS).Problems) == 1
    scoped = build_gateway_status(ScopedView(view.state, {"web"}), reports, NOW_NS)
    assert (scoped.Routes, scoped.Problems) == ([], [])


async def test_follower_reports_that_node_problems_are_unknown():
    async with https_cluster() as cluster:
        await cluster.services.create(https_spec("a.test", None))
        status = build_gateway_status(cluster.services.store.view(), None, NOW_NS)

    assert status.Problems == ["the leader did not answer, so problems of nodes are unknown"]


async def test_only_the_route_whose_order_has_failed_has_an_error():
    async with https_cluster() as cluster:
        cluster.acme.failing.add("bad.test")
        await cluster.services.create(https_spec("bad.test,good.test", "acme"))
        ordering = build_gateway_status(cluster.services.store.view(), {}, NOW_NS)
        await cluster.elect()
        await cluster.until(lambda: "no such" in str(cluster.problems()))
        bad, good = build_gateway_status(cluster.services.store.view(), {}, NOW_NS).Routes

    assert [route.CertificateError for route in ordering.Routes] == ["", ""]
    assert bad.CertificateError.startswith("bad.test has no certificate from the CA yet: no such")
    assert good.CertificateError == ""
