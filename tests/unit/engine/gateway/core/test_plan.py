"""Routes of the proxy, derived from services and members."""

from msgspec.structs import replace

from engine.gateway.core.plan import GatewayEndpoint, build_route_plans
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.gateway import HostRule, HttpRoute, Split
from skep.api.types.networking.http_options import HttpOptions
from skep.api.types.networking.overlay import Member, OverlayService

INGRESS = GatewayEndpoint(
    network_id="net",
    node_id="n1",
    is_ingress=True,
    addresses=("10.0.0.2",),
    gwbridge_ips=("172.18.0.3",),
)
MEMBERS = {
    "here": Member(id="here", addresses=("fd00::3", "10.0.0.3"), node_id="n1", node_address=""),
    "there": Member(id="there", addresses=("fd00::4", "10.0.0.4"), node_id="n2", node_address=""),
}
LOCAL = OverlayService(
    id="web",
    names=("web",),
    targets={"here": 1, "there": 1},
    ports=(PortConfig(PublishedPort=8080, TargetPort=80),),
    is_local_only=True,
    http=HttpRoute(
        port=80,
        hosts=(HostRule(name="shop.test"),),
        split=Split(period="p", share=50, canaries=("there",)),
    ),
)


def test_local_policy_limits_the_published_port_but_not_the_host_names():
    by_name, published = build_route_plans(INGRESS, "web", LOCAL, MEMBERS).values()

    assert (by_name.route.tasks.keys(), by_name.route.addresses) == ({"here", "there"}, ())
    assert (published.route.tasks, published.published_ports) == ({"here": "10.0.0.3"}, (8080,))
    assert (published.route.http.hosts, published.route.http.split.canaries) == ((), ())


def test_local_policy_closes_the_port_without_a_local_task_that_has_a_share():
    service = replace(LOCAL, targets={"here": 0, "there": 1})

    assert (
        build_route_plans(INGRESS, "web", service, MEMBERS)["web/net/local"].published_ports == ()
    )


def test_published_route_accepts_connections_from_the_outside_only():
    service = replace(LOCAL, is_local_only=False, addresses=("10.0.0.9",))

    plan = build_route_plans(INGRESS, "web", service, MEMBERS)["web/net"]

    assert (plan.route.addresses, plan.virtual_addresses) == (("172.18.0.3",), ())
    assert not plan.route.has_internal_clients


def test_tasks_are_reached_by_ipv6_on_a_network_without_ipv4():
    attachment = replace(INGRESS, is_ingress=False, addresses=("fd00::2",))
    service = replace(LOCAL, addresses=("fd00::9",), targets={"here": 0, "unknown": 1})

    route = build_route_plans(attachment, "web", service, MEMBERS)["web/net"].route

    assert (route.tasks, route.addresses) == ({"here": "fd00::3"}, ("fd00::2",))


def test_each_port_has_a_route_with_its_own_names_and_published_ports():
    console = HostRule(name="console.test", port=81)
    http = replace(LOCAL.http, extra_ports=(81,), hosts=(*LOCAL.http.hosts, console))
    ports = (*LOCAL.ports, PortConfig(PublishedPort=8081, TargetPort=81))
    service = replace(LOCAL, is_local_only=False, http=http, ports=ports)

    plans = build_route_plans(INGRESS, "web", service, MEMBERS)

    main, extra = plans["web/net"], plans["web/net:81"]
    assert (main.route.http.hosts, main.published_ports) == (LOCAL.http.hosts, (8080,))
    assert extra.route.http == replace(http, port=81, hosts=(console,))
    assert extra.published_ports == (8081,)


def test_rootless_node_allows_no_subnet_from_which_all_clients_seem_to_come():
    options = HttpOptions(allowed_subnets=("172.16.0.0/12", "10.0.0.0/8"))
    service = replace(LOCAL, http=replace(LOCAL.http, options=options))

    for hides_clients, expected in ((False, options.allowed_subnets), (True, ("10.0.0.0/8",))):
        endpoint = replace(INGRESS, hides_clients=hides_clients)
        plans = build_route_plans(endpoint, "web", service, MEMBERS)

        assert {plan.route.http.options.allowed_subnets for plan in plans.values()} == {expected}
