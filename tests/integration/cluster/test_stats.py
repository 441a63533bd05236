"""`skep top` and the usage metrics on real nodes, as monitoring.md describes them."""

from __future__ import annotations

import json
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from skep.api.errors import SkepError
from skep.api.go_text import parse_size
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import (
    ELECTION_TIMEOUT_S,
    create_swarm,
    leader_of,
    wait_for_managers,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

MANAGERS = 2
HEARTBEAT = "3s"
MIB = 1 << 20
# Holds 20 MiB of memory, and sends a packet to its gateway ten times a second.
HOLD_AND_PING = """
head -c 20971520 /dev/zero > /dev/shm/ballast
exec ping -q -i 0.1 -s 1000 "$(ip route | awk '/default/ {print $3}')"
"""

needs_promtool = pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")


def list_stats(manager: Host, kind: str) -> dict[str, dict[str, Any]]:
    """Return the statistics by name, once the cluster has a leader."""
    items: list[dict[str, Any]] = []

    def responds() -> bool:
        with suppress(SkepError):
            items[:] = manager.get(f"/cluster/stats/{kind}")["Items"]
        return bool(items)

    wait_until(responds, f"the statistics of {kind}", ELECTION_TIMEOUT_S)
    return {item["Name"]: item for item in items}


def wait_for_usage(manager: Host, name: str, **minimums: float) -> dict[str, Any]:
    """Wait until all tasks of a service have samples whose sums reach the minimums."""
    service: dict[str, Any] = {}

    def has_usage() -> bool:
        service.update(list_stats(manager, "services")[name])
        is_complete = service["Tasks"] > 0 and not service["Reason"]
        return is_complete and all(service["Usage"][key] >= low for key, low in minimums.items())

    wait_until(has_usage, f"the usage of {name}", 60)
    return service


def wait_for_node_reasons(manager: Host, reasons: list[str]) -> None:
    def has_reasons() -> bool:
        return [node["Reason"] for node in list_stats(manager, "nodes").values()] == reasons

    wait_until(has_reasons, f"the nodes' reasons to be {reasons}", 60)


@pytest.fixture(scope="module")
def follower(swarm: Cluster) -> Host:
    """Provide a follower, once the services `web` (busy) and `cache` (on the worker) run."""
    shell.run(
        swarm[0],
        "docker service create -d --name web --replicas 3 --reserve-cpu 0.05 --limit-cpu 0.1 "
        "--limit-memory 64M busybox sh -c 'while :; do :; done'",
    )
    on_worker = ("--constraint", "node.role==worker", "--label", "com.docker.stack.namespace=shop")
    create_service(swarm[0], "cache", *on_worker, "busybox", "sh", "-c", HOLD_AND_PING)
    wait_for_tasks(swarm[0], "web", 3)
    wait_for_tasks(swarm[0], "cache", 1)
    wait_for_usage(swarm[0], "web")
    wait_for_usage(swarm[0], "cache", MemoryBytes=20 * MIB)
    wait_for_node_reasons(swarm[0], ["", "", ""])
    return swarm[1] if leader_of(swarm[:2]) is swarm[0] else swarm[0]


def test_busy_service_uses_cpu_up_to_its_limit(follower: Host) -> None:
    def is_near_limit() -> bool:
        return bool(0.1e9 < wait_for_usage(follower, "web")["Usage"]["NanoCPUs"] < 0.35e9)

    wait_until(is_near_limit, "web to use its 0.3 cores", 60)

    web = list_stats(follower, "services")["web"]
    assert web["Limit"] == {"NanoCPUs": 300_000_000, "MemoryBytes": 192 * MIB}
    assert web["Reservation"] == {"NanoCPUs": 150_000_000, "MemoryBytes": 0}


def test_task_memory_agrees_with_docker_stats(swarm: Cluster, follower: Host) -> None:
    container = swarm[2].docker("ps", "-qf", "name=^cache").stdout.strip()

    def agrees() -> bool:
        shown = swarm[2].docker("stats", "--no-stream", "--format", "{{.MemUsage}}", container)
        usage = wait_for_usage(follower, "cache")["Usage"]
        return bool(abs(usage["MemoryBytes"] - parse_size(shown.stdout.split()[0])) < MIB)

    wait_until(agrees, "both commands to show the same memory", 60)


def test_task_traffic_is_counted_in_both_directions(follower: Host) -> None:
    cache = wait_for_usage(
        follower, "cache", ReceiveBytesPerSecond=3000, TransmitBytesPerSecond=3000
    )

    assert cache["Stack"] == "shop"


def test_node_usage_covers_the_machine(swarm: Cluster, follower: Host) -> None:
    wait_for_node_reasons(follower, ["", "", ""])

    worker = list_stats(follower, "nodes")[swarm[2].hostname]

    assert worker["Usage"]["NanoCPUs"] > 0
    assert worker["Usage"]["TransmitBytesPerSecond"] > 0
    assert 20 * MIB < worker["Usage"]["MemoryBytes"] < worker["Capacity"]["MemoryBytes"]


def test_manual_examples_list_nodes_services_and_tasks(swarm: Cluster, follower: Host) -> None:
    output = shell.run(follower, example("monitoring.md", "top"))
    page = json.loads(shell.run(follower, example("monitoring.md", "api")))

    first_cells = {line.split()[0] for line in output.splitlines() if line}
    assert first_cells >= {"web", "web.3", "cache.1", *(host.hostname for host in swarm)}
    assert "HISTORY" in output
    assert (page["Total"], len(page["Items"])) == (4, 2)
    assert any(value is not None for value in page["Items"][0]["History"]["NanoCPUs"])


@needs_promtool
def test_promtool_accepts_metrics_and_alerts(
    swarm: Cluster, follower: Host, tmp_path: Path
) -> None:
    wait_for_usage(follower, "cache")
    curl = "curl -fsS --compressed --unix-socket /run/skep.sock"
    metrics = shell.run(follower, f"{curl} http://localhost/cluster/stats/metrics")
    rules = tmp_path / "rules.yml"
    rules.write_text(example("prometheus.md", "alerts"))

    subprocess.run(["promtool", "check", "metrics"], input=metrics.encode(), check=True)
    subprocess.run(["promtool", "check", "rules", str(rules)], check=True)
    labels = f'service="cache",stack="shop",slot="1",node="{swarm[2].hostname}"'
    assert f"skep_task_memory_working_set_bytes{{{labels}," in metrics


def test_new_leader_gets_current_usage(swarm: Cluster, follower: Host) -> None:
    collected_since = follower.get("/cluster/stats/tasks")["CollectedSince"]

    leader_of(swarm[:2]).kill_manager()

    for manager in swarm[:2]:
        wait_for_managers(manager, 2)
    wait_for_usage(follower, "cache", MemoryBytes=20 * MIB)
    assert follower.get("/cluster/stats/tasks")["CollectedSince"] > collected_since


@pytest.mark.soak
def test_nodes_of_release_0_2_have_no_data_until_they_are_upgraded() -> None:
    with hosts_on_a_lan(2, UpgradableHost) as hosts:
        manager, worker = hosts
        release = cache_release("0.2.0")
        manager.program = release
        create_swarm(hosts, managers=1, heartbeat="5s")
        load_busybox(hosts)
        on_hosts_network = ("--mode", "global", "--network", "host")
        create_service(manager, "idle", *on_hosts_network, "busybox", "sleep", "1000")
        wait_for_tasks(manager, "idle", 2)
        assert "upgrade" in shell.run(manager, "skep top", exit_code=1)

        worker.change_release(release)
        manager.change_release(None)
        wait_for_managers(manager, 1)
        wait_for_node_reasons(manager, ["", "the node sends no statistics: upgrade it to 0.3.0"])
        assert "no data for 1 of 2 tasks" in shell.run(manager, "skep top services")

        worker.change_release(None)
        assert wait_for_usage(manager, "idle")["Usage"]["TransmitBytesPerSecond"] == 0
