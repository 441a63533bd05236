"""Findings about running services on real nodes: their causes, and who may read their output."""

from __future__ import annotations

import json

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import apply_policy, log_in
from tests.integration.cluster.gateway import (
    Connection,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.services import create_service
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(400)]

MANAGERS = 2
HAS_TLS = True
PORT = 8080
IN_SHOP = "--label=com.docker.stack.namespace=shop"
SERVE = """
[ "$(cat /run/secrets/*)" = right-horse ] ||
  { export STATUS=500; echo "FATAL: wrong password $(cat /run/secrets/*)" >&2; }
for n in $(seq 40); do echo "GET /$n 200"; done
exec /serve -db -f /serve.cfg
"""
FILL = "echo ready; cat /dev/zero > /data/rows; exec sleep 1000"
LEAK = "(x=a; while :; do x=$x$x; done)"
SMALL_VOLUME = (
    "--mount=type=volume,src=shop_rows,dst=/data,volume-driver=local,"
    "volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=4m"
)


def wait_for_finding(manager, name, reason):
    matches = []

    def is_reported():
        problems = manager.get("/cluster/overview")["Problems"]
        matches.extend(f for f in problems if (f["Name"], f["Reason"]) == (name, reason))
        return bool(matches)

    wait_until(is_reported, f"the finding {reason} about {name}", 90)
    return matches[0]


def has_few_errors(manager, name):
    """Return whether the error rate is below 2 %, which never counts as a problem."""
    (service,) = (s for s in manager.get("/cluster/stats/services")["Items"] if s["Name"] == name)
    traffic = service["Traffic"]
    return traffic is not None and traffic["Errors"] < 0.02 * traffic["Requests"]


@pytest.fixture(scope="module")
def manager(swarm):
    """Provide a manager, after starting three services that lack space or memory."""
    first, limit = swarm[0], "--limit-memory=16M"
    create_service(first, "shop_db", IN_SHOP, SMALL_VOLUME, "busybox", "sh", "-c", FILL)
    create_service(first, "pool", limit, "busybox", "sh", "-c", f"{LEAK}; exec sleep 1000")
    once = f"[ -e /state/ran ] && exec sleep 1000; touch /state/ran; echo loading; {LEAK[1:-1]}"
    flags = "--mount=src=state,dst=/state", f"--constraint=node.hostname=={first.hostname}"
    create_service(first, "worker", limit, *flags, "busybox", "sh", "-c", once)
    return first


def test_full_volume_and_kills_are_named_with_their_limits(manager):
    full = wait_for_finding(manager, "shop_db", "volume-full")
    child = wait_for_finding(manager, "pool", "out-of-memory")
    killed = wait_for_finding(manager, "worker", "out-of-memory")

    assert "volume shop_rows at /data has no space left (its size is 4 MiB)" in full["Message"]
    assert "the task still runs: out of memory (its limit is 16 MiB)" in child["Message"]
    assert killed["Message"].endswith("out of memory (its limit is 16 MiB)")
    assert full["Output"] == []
    status = shell.run(manager, "skep status", 1)
    assert "| cat: write error: No space left on device" in status
    assert "| loading" in status


def test_wrong_password_is_named_with_its_rotation_and_its_masked_line(swarm, manager):
    load_web(swarm, {"1": {}})
    manager.docker("secret", "create", "password", "-", stdin=b"right-horse")
    flags = "-l=skep.http.port=80", f"-p={PORT}:80", "--secret=password", "--update-monitor=1ms"
    create_service(manager, "web", *flags, "web:1", "sh", "-c", SERVE)
    route = host_netns(manager), manager.address, PORT
    wait_until_routed(*route, "1")
    # The gateway refused the first requests. Errors that follow soon would count as their burst.
    with steady_requests(Connection(*route), pause_s=0.005):
        wait_until(lambda: has_few_errors(manager, "web"), "a low error rate", 60)

    with steady_requests(Connection(*route), pause_s=0.05):
        output = shell.run(manager, "printf wrong-horse | skep secret rotate password -", 1)
        assert "requests to web fail since the rotation" in output
        finding = wait_for_finding(manager, "web", "error-rate")
        status = shell.run(swarm[1], "skep status", 1)

    assert "after the rotation of secret password (version 2)" in status
    assert "| FATAL: wrong password ***\n" in status
    assert " 500 " in shell.run(manager, finding["Command"])


def test_output_needs_the_right_to_logs_and_is_audited(manager):
    wait_for_finding(manager, "shop_db", "volume-full")
    grants = [
        Grant(User="ops", Role="operator", Scope="shop"),
        Grant(User="guest", Role="viewer", Scope="shop"),
    ]
    apply_policy(manager, AccessPolicy(Scopes=[AccessScope(Name="shop")], Grants=grants))

    def read_outputs(name):
        status = log_in(manager, name).skep("status", "--format=json", check=False).stdout
        return {f["Name"]: f["Output"] for f in json.loads(status)["Problems"] if f["TaskID"]}

    assert read_outputs("ops") == {"shop_db": ["cat: write error: No space left on device"]}
    assert read_outputs("guest") == {"shop_db": []}
    records = map(json.loads, manager.skep("audit", "--format=json").splitlines())
    (read,) = [r for r in records if (r["User"], r["Operation"]) == ("ops", "ClusterOverview")]
    assert (read["Verb"], "shop_db" in json.dumps(read)) == ("logs", True)
