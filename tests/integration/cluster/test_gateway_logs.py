"""`skep gateway logs` on three nodes: the manual's examples, teams, and a node that is away."""

import json

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import SKEP, apply_policy, log_in
from tests.integration.cluster.gateway import (
    get,
    host_netns,
    load_web,
    needs_haproxy,
    wait_until_routed,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(600)]

HAS_TLS = True
SHOP, BLOG = {"Host": "shop.example.com"}, {"Host": "blog.example.com"}
FIRST_REQUESTS = r"""
docker service create -q --name shop --label skep.http.port=80 \
    --label skep.http.host=shop.example.com web:1
curl --retry 9 --retry-all-errors -fsS -H 'Host: shop.example.com' 'http://127.0.0.1/cart?token=abc'
curl -sS -H 'Host: shop.example.com' 'http://127.0.0.1/search?delay_ms=600'
curl -sS -H 'Host: shop.example.org' http://127.0.0.1/
skep gateway logs
"""


@pytest.fixture(scope="module")
def manager(swarm):
    load_web(swarm)
    shell.run(swarm[0], FIRST_REQUESTS)
    return swarm[0]


def read_log(host, *flags):
    output = host.skep("gateway", "logs", "--format=json", *flags)
    return [json.loads(line) for line in output.splitlines()]


def test_manual_finds_the_slow_request_and_the_refusal(manager):
    wait_until(lambda: read_log(manager, "--host-name=shop.example.org"), "the last request")

    slow, *_, refused = shell.run(manager, example("gateway-logs.md", "find")).splitlines()

    node, _, method, target, status, duration, task = slow.split()[1:]
    assert (node, method, status) == (manager.hostname, "GET", "200")
    assert target == "shop.example.com/search"
    assert int(duration.removesuffix("ms")) > 500
    assert task.startswith("shop.1.")
    assert json.loads(refused)["Reason"] == "no service has this host name and path"
    assert "abc" not in manager.skep("gateway", "logs", "--path=/cart", "--format={{.Path}}")
    assert "invalid status" in shell.run(manager, "skep gateway logs --status 5", exit_code=1)


def test_team_follows_only_its_own_requests_also_across_a_nodes_outage(manager, swarm):
    grants = [
        Grant(User="ops", Role="operator", Scope="blog"),
        Grant(User="guest", Role="viewer", Scope="blog"),
        Grant(User="oncall", Role="operator", Scope="*"),
    ]
    apply_policy(
        manager, AccessPolicy(Scopes=[AccessScope(Name="blog", Managers=True)], Grants=grants)
    )
    ops, guest, oncall = (log_in(manager, grant.User) for grant in grants)
    assert ops.skep("gateway", "logs").stdout == ""
    assert "shop.example.org/ 404" in oncall.skep("gateway", "logs").stdout
    assert "lacks the right 'logs service'" in guest.skep("gateway", "logs", check=False).stderr
    assert "not found" in ops.skep("gateway", "logs", "--service=shop", check=False).stderr
    assert ops.request("GET", "/skep/gateway/logs")[0] == 403
    assert oncall.request("GET", "/skep/gateway/logs?reverse=1")[1]["Entries"][0]["Path"] == "/"

    netns, away = host_netns(manager), swarm[2]
    flags = "--follow", "--path=/post", "--format={{.Node}} {{.Service}} {{.Path}}"
    with ops.start(*SKEP, "gateway", "logs", *flags) as follower:
        try:
            manager.docker(
                "service", "create", "-q", "--name=blog_web", "--constraint=node.role==manager",
                "--label=com.docker.stack.namespace=blog", "--label=skep.http.port=80",
                "--label=skep.http.host=blog.example.com", "web:2",
            )  # fmt: skip
            for host in swarm:
                wait_until_routed(netns, host.address, 80, "2", BLOG)
                for headers in (SHOP, {"Host": "unknown.example.com"}, BLOG):
                    get(netns, host.address, 80, "/post/1", headers)
                assert follower.stdout.readline() == f"{host.hostname} blog_web /post/1\n"

            away.kill()
            assert f"cannot read the requests of node {away.hostname}" in follower.stderr.readline()
            assert get(netns, away.address, 80, "/post/2", BLOG).status == 200
            away.start()
            assert follower.stdout.readline() == f"{away.hostname} blog_web /post/2\n"
        finally:
            follower.kill()

    last = read_log(manager, "--stack=blog", "--service=web", "--path=/post", "--tail=3")
    assert [entry["Node"] for entry in last] == [host.hostname for host in (*swarm[1:], away)]
    audit = manager.skep("audit", "--format={{.User}} {{.Operation}}").splitlines()
    assert "ops GatewayLogs" in audit
    assert [line for line in audit if line.endswith(" NodeGatewayLogs")] == [
        "ops NodeGatewayLogs",
        "oncall NodeGatewayLogs",
    ]
