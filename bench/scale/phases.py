"""The phases of a run: agents connect, tasks start, the cluster idles, the leader fails."""

from __future__ import annotations

import itertools
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import quote

from bench.managers.store import Report
from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, find_leader, get_pid, read_cpu_s, read_memory_bytes
from bench.scale.probe import Probe
from manager.overload.core.cluster_size import get_reconnect_grace_s
from tests.integration.managers.process import ManagerProcess, ManagerResponse

_IDLE_S = 5.0
# Longer than the heartbeat timeout, after which a new leader would replace the tasks of a node.
_AFTER_FAILOVER_S = 20.0


class Run:
    """One cluster with its agents. Each phase reports its figures, or raises TimeoutError."""

    def __init__(
        self,
        report: Report,
        managers: list[ManagerProcess],
        fleet: Fleet,
        timeout_s: float,
        request_period_s: float,
    ) -> None:
        self._report = report
        self._managers = list(managers)
        self._fleet = fleet
        self._timeout_s = timeout_s
        self._request_period_s = request_period_s
        self._leader = find_leader(managers)
        self._config_numbers = itertools.count()

    def connect_agents(self) -> None:
        """Wait until all agents have joined and have a session."""
        before_bytes, started_s = self._read_leader_memory(), time.perf_counter()
        self._fleet.wait_for_sessions(self._timeout_s)
        self._report.add_info("agents joined and connected", time.perf_counter() - started_s, "s")
        agent_bytes = (self._read_leader_memory() - before_bytes) / self._fleet.size
        self._report.add("leader's memory for an agent", agent_bytes / 1e3, "KB", 40, least=False)
        # Nodes connect to the likely next leader in this time. A real cluster is older than that.
        time.sleep(2 * get_reconnect_grace_s(self._fleet.size + len(self._managers)))

    def start_tasks(self, services: int, replicas: int) -> None:
        """Create services, and wait until their tasks run, while a client reads and writes."""
        report, tasks = self._report, services * replicas
        self._create_service("probe", 0)
        before_bytes, started_s = self._read_leader_memory(), time.perf_counter()
        with (
            self._probe("meanwhile"),
            self._measure_cpu("for a task", tasks / 1e6, "µs"),
            self._count_agent_calls(tasks),
        ):
            for number in range(services):
                self._create_service(f"web{number}", replicas)
            self._fleet.wait_until(lambda counts: counts.tasks_started >= tasks, self._timeout_s)
            rate = tasks / (time.perf_counter() - started_s)
        report.add("tasks placed and reported running", rate, "/s", 5000, least=True)
        self._idle()
        task_bytes = (self._read_leader_memory() - before_bytes) / tasks
        report.add("leader's memory for a task", task_bytes / 1e3, "KB", 1.5, least=False)
        report.add_info("leader's memory", self._read_leader_memory() / 1e6, "MB")
        report.add("sessions lost", self._fleet.counts.sessions_lost, "", 0, least=False)
        self._check_tasks(tasks)

    def kill_leader(self) -> None:
        """Kill the leader; wait for the next write, and until all agents are back."""
        report, fleet = self._report, self._fleet
        before, started_s = fleet.counts, time.perf_counter()
        self._leader.kill()
        self._managers.remove(self._leader)
        with self._measure_cpu("for an agent's return", fleet.size / 1e3, "ms"):
            while self._write(self._managers[0]).status != 201:
                assert time.perf_counter() < started_s + self._timeout_s, "there is no new leader"
                time.sleep(0.02)
            report.add("leader replaced", time.perf_counter() - started_s, "s", 3, least=False)
            self._leader = find_leader(self._managers)
            all_lost = before.sessions_lost + fleet.size
            fleet.wait_until(lambda counts: counts.sessions_lost >= all_lost, self._timeout_s)
            fleet.wait_for_sessions(self._timeout_s)
            report.add("all agents back", time.perf_counter() - started_s, "s", 30, least=False)
        time.sleep(max(0.0, started_s + _AFTER_FAILOVER_S - time.perf_counter()))
        self._check_tasks(before.tasks_started)

    def _idle(self) -> None:
        with self._probe("afterwards"):
            time.sleep(_IDLE_S)
        with self._measure_cpu("afterwards", _IDLE_S / 100, "% of core"):
            time.sleep(_IDLE_S)

    def _check_tasks(self, tasks: int) -> None:
        counts = self._fleet.counts
        restarts = max(counts.tasks_started - tasks, counts.tasks_stopped)
        self._report.add("tasks restarted", restarts, "", 0, least=False)
        services = self._leader.get("/services?status=true")
        running = sum(service["ServiceStatus"]["RunningTasks"] for service in services)
        self._report.add("tasks that the managers list as running", running, "", tasks, least=True)

    @contextmanager
    def _probe(self, phase: str) -> Iterator[None]:
        """Report the times of a client's reads and writes at the leader during the block."""
        leader, period_s = self._leader, self._request_period_s
        node_id = leader.get('/nodes?filters={"name":["node0"]}')[0]["ID"]
        filters = quote(json.dumps({"node": [node_id]}))
        paths = ("/services/probe", f"/tasks?filters={filters}", f"/nodes/{node_id}", "/services")
        with (
            Probe(lambda n: leader.request("GET", paths[n % len(paths)]), period_s) as reads,
            Probe(lambda _: self._write(leader), period_s) as writes,
        ):
            yield
        for kind, probe, target_ms in (("read", reads, 100), ("write", writes, 50)):
            median_ms, p99_ms = map(probe.compute_quantile_ms, (0.5, 0.99))
            self._report.add_info(f"{kind}s sent, {phase}", probe.rate_per_s, "/s")
            self._report.add_info(f"median of {probe.count:,} {kind}s, {phase}", median_ms, "ms")
            self._report.add(f"p99 of a {kind}, {phase}", p99_ms, "ms", target_ms, least=False)
        failures = reads.failures + writes.failures
        self._report.add(f"failed requests, {phase}", failures, "", 0, least=False)

    @contextmanager
    def _count_agent_calls(self, tasks: int) -> Iterator[None]:
        """Report the agents' calls during the block. The leader sets the periods of some."""
        before, started_s = self._fleet.counts, time.perf_counter()
        yield
        after, duration_s = self._fleet.counts, time.perf_counter() - started_s
        for name, count in (
            ("heartbeats", after.heartbeats - before.heartbeats),
            ("health reports", after.health_reports - before.health_reports),
        ):
            self._report.add_info(f"agents' {name}", count / duration_s, "/s")
        task_reports = after.task_reports - before.task_reports
        self._report.add_info("tasks in an agent's report", tasks / task_reports, "")

    @contextmanager
    def _measure_cpu(self, title: str, divisor: float, unit: str) -> Iterator[None]:
        """Report the CPU time of each process during the block, in seconds over `divisor`."""
        pids = [*map(get_pid, self._managers), self._fleet.process.pid]
        before_s = [read_cpu_s(pid) for pid in pids]
        yield
        names = ["leader" if manager is self._leader else "follower" for manager in self._managers]
        for name, pid, start_s in zip([*names, "agents"], pids, before_s, strict=True):
            self._report.add_info(
                f"CPU {title}: {name}", (read_cpu_s(pid) - start_s) / divisor, unit
            )

    def _create_service(self, name: str, replicas: int) -> None:
        """Create a service, and wait as long as an overloaded manager asks for."""
        while True:
            response = self._leader.request("POST", "/services/create", build_spec(name, replicas))
            if "Retry-After" not in response.headers:
                assert response.status == 201, response.body
                return
            time.sleep(int(response.headers["Retry-After"]))

    def _write(self, manager: ManagerProcess) -> ManagerResponse:
        spec = {"Name": f"probe{next(self._config_numbers)}", "Data": "eA=="}
        return manager.request("POST", "/configs/create", spec)

    def _read_leader_memory(self) -> int:
        return read_memory_bytes(get_pid(self._leader))
