"""Measure rescheduling after a node crashes or is partitioned, and after brief faults."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from bench.harness.swarm_service import Service, running_service
from bench.harness.swarms import Swarm
from bench.swarm.cases import SCALE_ON_THREE
from bench.swarm.measure import Case, Metric
from tests.integration.cluster.lan import kill_all

_REPLICAS = 6
_LIMIT_S = 14.0
_DEFAULT_RESTART_DELAY_S = 5
_CUT_S = 10.0
# The slow node runs a fifth of the time, and once stalls for as long as a disk may hang.
_STALL_S, _RUN_S, _STALLS = 1.0, 0.25, 8
_LONG_STALL_S = 2.5
# Long enough for the manager to wrongly mark the node as down after the last stall.
_AFTER_S = 6.0


@contextmanager
def _service_with_victim(swarm: Swarm) -> Iterator[tuple[Service, str]]:
    """Yield a service and the ID of the node to fail; then wait until all nodes are ready."""
    with running_service(swarm, _REPLICAS, _DEFAULT_RESTART_DELAY_S) as service:
        victim_id = swarm.hosts[-1].info()["NodeID"]
        assert any(task["NodeID"] == victim_id for task in service.running())
        yield service, victim_id
        swarm.until_ready()


def kill_node(swarm: Swarm) -> tuple[float]:
    """Time rescheduling after all processes of a host are killed, which closes its connections."""
    victim = swarm.hosts[-1]
    with _service_with_victim(swarm) as (service, victim_id):
        start = time.perf_counter()
        kill_all(victim.network.processes(victim.number))
        service.until_running(_REPLICAS, lambda task: task["NodeID"] == victim_id)
        elapsed_s = time.perf_counter() - start
        assert victim.process is not None
        victim.process.wait()
        victim.start()
    return (elapsed_s,)


def disconnect_node(swarm: Swarm) -> tuple[float]:
    """Time rescheduling after a host's link goes down, which leaves its connections open."""
    victim = swarm.hosts[-1]
    with _service_with_victim(swarm) as (service, victim_id):
        start = time.perf_counter()
        victim.network.unplug(victim.number)
        try:
            service.until_running(_REPLICAS, lambda task: task["NodeID"] == victim_id)
            elapsed_s = time.perf_counter() - start
        finally:
            victim.network.plug(victim.number)
    return (elapsed_s,)


def cut_node(swarm: Swarm) -> tuple[float]:
    """Take a host's link down for ten seconds; return the number of tasks that were rescheduled."""
    victim = swarm.hosts[-1]
    with _service_with_victim(swarm) as (service, _):
        before = {task["ID"] for task in service.running()}
        victim.network.unplug(victim.number)
        try:
            time.sleep(_CUT_S)
        finally:
            victim.network.plug(victim.number)
        time.sleep(_AFTER_S)
        return (float(len(before - {task["ID"] for task in service.running()})),)


def stall_node(swarm: Swarm) -> tuple[float]:
    """Repeatedly freeze a node's daemon; return the number of tasks that were rescheduled."""
    victim = swarm.hosts[-1]
    with running_service(swarm, _REPLICAS) as service:
        before = {task["ID"] for task in service.running()}
        for stall_s in (*[_STALL_S] * _STALLS, _LONG_STALL_S):
            victim.freeze()
            try:
                time.sleep(stall_s)
            finally:
                victim.thaw()
            time.sleep(_RUN_S)
        time.sleep(_AFTER_S)
        return (float(len(before - {task["ID"] for task in service.running()})),)


_MOVED = Metric("tasks taken off a slow node", "tasks", max_value=0)
_MOVED_BY_CUT = Metric("tasks lost in a cut of 10 s", "tasks", max_value=0)
_SILENT = Metric("node silent, tasks elsewhere", "s", 1.0, 5.0)
_KILLED = Metric("node killed, tasks elsewhere", "s", 1.0, _LIMIT_S)
THREE_NODES = [
    SCALE_ON_THREE,
    Case("slow", (_MOVED,), stall_node, 1, nodes=3),
    Case("cut", (_MOVED_BY_CUT,), cut_node, 3, nodes=3),
    Case("silent", (_SILENT,), disconnect_node, 2, nodes=3),
    Case("lost", (_KILLED,), kill_node, 1, nodes=3),
]
