"""Measure what traffic, its history and alerts cost the leader.

Run it with `python -m bench.managers.leader_traffic`.

The leader serves real gRPC sessions of simulated agents. It is measured without traffic, and then
while every agent reports requests and the swarm has a webhook. The cost is the difference in its
CPU time, plus that of the nodes' history, which it keeps in both phases. Prints each result with
its target, and exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

from bench.managers.stats import measure_query
from bench.managers.store import Report
from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, get_pid, read_cpu_s, read_memory_bytes, run_cluster
from manager.monitoring.history.close_steps import StepCloser
from manager.monitoring.history.core.codec import encode_step
from manager.monitoring.history.core.fold import fold_steps
from manager.reporting.history import COARSE_STEP_S, FINE_STEP_S, RETENTION_BY_STEP_S
from manager.reporting.stats_store import StatsStore
from skep.api.ids import new_object_id
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.monitoring.usage import Usage, UsageSample
from tests.fakes.clock import FakeClock
from tests.integration.managers.process import ManagerProcess

_TIMEOUT_S = 300.0
_WARM_UP_S = 20.0
_SERVICES_PATH = "/cluster/stats/services"
_QUERIES = {
    "all services with a day of history": f"{_SERVICES_PATH}?history=86400",
    "the 50 tasks with the most requests": "/cluster/stats/tasks?sort=requests&limit=50",
    "Prometheus metrics": "/cluster/stats/metrics",
}


class _Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(204)
        self.end_headers()


@contextmanager
def serve_webhook() -> Iterator[str]:
    """Yield the URL of a webhook that accepts everything."""
    with HTTPServer(("127.0.0.1", 0), _Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def start_services(manager: ManagerProcess, fleet: Fleet, count: int, replicas: int) -> None:
    """Create HTTP services, each with a network, and wait until their tasks run."""
    for number in range(count):
        name = f"web{number}"
        manager.request("POST", "/networks/create", {"Name": name, "Driver": "overlay"})
        spec = {**build_spec(name, replicas, network=name), "Labels": {HTTP_TARGET_PORT.name: "80"}}
        response = manager.request("POST", "/services/create", spec)
        assert response.status == 201, response.body
    fleet.wait_until(lambda counts: counts.tasks_started >= count * replicas, _TIMEOUT_S)


def set_webhook(manager: ManagerProcess, url: str) -> None:
    """Set the swarm's webhook, so that the leader runs the checks of `skep status`."""
    swarm = manager.get("/swarm")
    spec = {**swarm["Spec"], "Labels": {"skep.notify": url}}
    response = manager.request("POST", f"/swarm/update?version={swarm['Version']['Index']}", spec)
    assert response.status == 200, response.body


def measure_cpu_percent(pid: int, duration_s: float) -> float:
    """Return a process's share of a core, once it has settled."""
    time.sleep(_WARM_UP_S)
    before_s = read_cpu_s(pid)
    time.sleep(duration_s)
    return (read_cpu_s(pid) - before_s) / duration_s * 100


async def measure_history(report: Report, nodes: int) -> float:
    """Report the size of a node's history; return the share of a core that keeping it takes."""
    clock, node_ids = FakeClock(), [new_object_id() for _ in range(nodes)]
    stats = StatsStore(clock.now_s())
    closer, cpu_s = StepCloser(clock, stats), 0.0
    for _ in range(COARSE_STEP_S // FINE_STEP_S):
        for node_id in node_ids:
            stats.nodes.add(node_id, UsageSample(Usage(1, 2, 3, 4), 5), clock.now_s())
        clock.advance(FINE_STEP_S)
        started_s = time.process_time()
        await closer.close_due_steps()
        cpu_s += time.process_time() - started_s
    started_s = time.process_time()
    size = len(encode_step(fold_steps(list(stats.history))))
    cpu_s += time.process_time() - started_s
    steps = sum(retention_s // step_s for step_s, retention_s in RETENTION_BY_STEP_S.items())
    report.add_info("a day of a node, on disk", size * steps / nodes, "bytes")
    return cpu_s / COARSE_STEP_S * 100


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.managers.leader_traffic", description=__doc__)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--services", type=int, default=100)
    parser.add_argument("--replicas", type=int, default=50, help="of each service")
    parser.add_argument("--busy", type=int, default=25, help="services with requests on each node")
    parser.add_argument("--seconds", type=float, default=60, help="of each measurement")
    options = parser.parse_args()
    report = Report()
    history = asyncio.run(measure_history(report, options.agents))
    with (
        serve_webhook() as url,
        run_cluster(1) as (manager,),
        Fleet(manager, options.agents) as fleet,
    ):
        fleet.wait_for_sessions(_TIMEOUT_S)
        start_services(manager, fleet, options.services, options.replicas)
        pid, tasks = get_pid(manager), manager.get("/tasks")
        without = measure_cpu_percent(pid, options.seconds)
        memory_bytes = read_memory_bytes(pid)
        set_webhook(manager, url)
        fleet.start_traffic([(task["ServiceID"], task["ID"]) for task in tasks], options.busy)
        with_traffic = measure_cpu_percent(pid, options.seconds)
        report.add_info("leader, without traffic", without, "% of core")
        report.add_info("leader, with traffic and a webhook", with_traffic, "% of core")
        report.add_info("history of nodes, included in both", history, "% of core")
        report.add(
            "cost of traffic", with_traffic - without + history, "% of core", 10, least=False
        )
        report.add_info("growth of memory", (read_memory_bytes(pid) - memory_bytes) / 1e6, "MB")
        services = manager.get(_SERVICES_PATH)["Items"]
        rate = sum(service["Traffic"]["RequestsPerSecond"] for service in services)
        report.add("requests that the leader counts", rate, "/s", 1, least=True)
        for name, path in _QUERIES.items():
            measure_query(report, manager, name, path)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
