"""A leader that is held to a tenth of a core becomes slow, and nothing else happens."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, find_leader, get_pid
from tests.integration.managers.cpu_limit import limit_cpu
from tests.integration.managers.process import ManagerProcess, ManagerResponse
from tests.support.waiting import wait_until

AGENTS = 40
TASKS = 1000
FIRST_CLIENTS = 300
MAX_CLIENTS = 900
TIMEOUT_S = 240


@contextmanager
def flood(manager: ManagerProcess) -> Iterator[list[ManagerResponse]]:
    """Let many clients list all tasks until one of them is refused; yield the refusals.

    Each response starts another client, so that the queue also grows on a fast machine.
    """
    refusals: list[ManagerResponse] = []
    should_stop = False
    turns = threading.Semaphore(FIRST_CLIENTS)

    def list_tasks() -> None:
        turns.acquire()
        while not refusals and not should_stop:
            response = manager.request("GET", "/tasks", timeout_s=TIMEOUT_S)
            if response.status != 200:
                refusals.append(response)
            turns.release()

    with ThreadPoolExecutor(MAX_CLIENTS) as pool:
        clients: list[Future[None]] = [pool.submit(list_tasks) for _ in range(MAX_CLIENTS)]
        try:
            yield refusals
        finally:
            should_stop = True
            turns.release(MAX_CLIENTS)
    if manager.process is not None and manager.process.poll() is None:
        for client in clients:
            client.result()


def count_states(manager: ManagerProcess) -> Counter[str]:
    nodes = manager.get('/nodes?filters={"role":["worker"]}')
    return Counter(node["Status"]["State"] for node in nodes)


def get_metrics(manager: ManagerProcess) -> bytes:
    return manager.request("GET", "/metrics", timeout_s=TIMEOUT_S).body


def list_reasons(manager: ManagerProcess) -> set[str]:
    return {finding["Reason"] for finding in manager.get("/cluster/overview")["Problems"]}


@pytest.mark.timeout(900)
def test_throttled_leader_slows_down_and_breaks_nothing(three: list[ManagerProcess]) -> None:
    leader = find_leader(three)
    follower = next(manager for manager in three if manager is not leader)
    swarm = leader.get("/swarm")
    swarm["Spec"]["Dispatcher"]["HeartbeatPeriod"] = 2 * 10**9
    update = f"/swarm/update?version={swarm['Version']['Index']}"
    assert leader.request("POST", update, swarm["Spec"]).status == 200
    assert leader.request("POST", "/services/create", build_spec("unwanted", 0)).status == 201

    with Fleet(leader, AGENTS) as fleet, Fleet(leader, 1) as victim:
        fleet.wait_for_sessions(TIMEOUT_S)
        victim.wait_for_sessions(TIMEOUT_S)
        term = follower.get("/cluster/status")["Term"]
        with limit_cpu(get_pid(leader), 0.1):
            victim.process.kill()
            wait_until(lambda: count_states(follower)["down"], timeout_s=TIMEOUT_S)
            created = follower.request("POST", "/services/create", build_spec("web", TASKS))
            assert created.status == 201, created.body
            fleet.wait_until(lambda counts: counts.tasks_started, TIMEOUT_S)

            with flood(leader) as refusals:
                wait_until(lambda: "overloaded" in list_reasons(follower), timeout_s=TIMEOUT_S)
                assert follower.request("DELETE", "/services/unwanted").status == 200
                assert b"skep_manager_overloaded 1" in get_metrics(leader)
                wait_until(lambda: refusals, timeout_s=TIMEOUT_S)
            fleet.wait_until(lambda counts: counts.tasks_started >= TASKS, TIMEOUT_S)

            for refusal in refusals:
                assert (refusal.status, "overloaded" in refusal.message) == (503, True)
                assert 1 <= int(refusal.headers["Retry-After"]) <= 30
            assert (fleet.counts.sessions_lost, fleet.counts.tasks_stopped) == (0, 0)
            assert len(follower.get("/tasks")) == TASKS
            assert count_states(follower) == {"ready": AGENTS, "down": 1}
            assert follower.get("/cluster/status")["Term"] == term

            with flood(leader):
                wait_until(
                    lambda: b'length{queue="lists"} 0' not in get_metrics(leader),
                    timeout_s=TIMEOUT_S,
                )
                assert leader.stop() == 0
