"""Requests through real gateways: in `skep top`, in the metrics, and in the history."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import closing, suppress
from datetime import datetime

import pytest

from skep.api.errors import SkepError
from tests.integration.cluster.gateway import Connection, host_netns, load_web, needs_haproxy
from tests.integration.cluster.services import create_service, wait_for_tasks
from tests.integration.cluster.swarm import leader_of, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(400)]

MANAGERS = 3
HEARTBEAT = "3s"
PORT = 8080


def fetch_web(manager, history_s=0):
    """Return the statistics of `web`; {} while there is no leader."""
    with suppress(SkepError):
        return manager.get(f"/cluster/stats/services?history={history_s}")["Items"][0]
    return {}


def list_busy_steps(manager, history_s=600):
    """Return the request rate and the memory of each step with requests, by its start."""
    if not (web := fetch_web(manager, history_s)):
        return {}
    traffic, memory = web["TrafficHistory"], web["History"]["MemoryBytes"]
    start_s = datetime.fromisoformat(traffic["Start"]).timestamp()
    return {
        start_s + number * traffic["StepSeconds"]: (rate, memory[number])
        for number, rate in enumerate(traffic["RequestsPerSecond"])
        if rate
    }


def send(host, requests):
    with closing(Connection(host_netns(host), host.address, PORT)) as connection:
        return connection.count(requests)


def read_counter(manager, name):
    curl = "curl -fsS --unix-socket /run/skep.sock http://localhost/cluster/stats/metrics"
    lines = shell.run(manager, curl).splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith(name))


@pytest.fixture(scope="module")
def served(swarm):
    """Provide the swarm after 30 requests to `web:1`, and 20 to `web:bad`, through all nodes."""
    first = swarm[0]
    load_web(swarm, {"1": {}, "bad": {"STATUS": "500"}})
    create_service(first, "web", "-l=skep.http.port=80", f"-p={PORT}:80", "web:1")
    wait_for_tasks(first, "web", 1)
    for host in swarm:
        wait_until(lambda host=host: not send(host, 1).failures, "the gateway")
        assert send(host, 9).failures == []
    first.docker("service", "update", "--update-monitor=1ms", "--image=web:bad", "web")

    def is_bad():
        with closing(Connection(host_netns(first), first.address, PORT)) as connection:
            return connection.get().status == 500

    wait_until(is_bad, "the second revision")
    assert len(send(first, 19).failures) == 19
    return swarm


def test_requests_show_by_service_revision_and_task(served):
    follower = next(host for host in served if host is not leader_of(served))

    def count_by_revision():
        revisions = fetch_web(follower)["TrafficByRevision"]
        return {
            x["Revision"]: (x["Traffic"]["Requests"], x["Traffic"]["Errors"]) for x in revisions
        }

    wait_until(lambda: count_by_revision() == {1: (30, 0), 2: (20, 20)}, "the requests")

    output = shell.run(follower, example("monitoring.md", "traffic"))
    rows = [line.split() for line in output.splitlines() if line]
    assert {(row[0], row[-5], row[-2]) for row in rows} >= {
        *(("1", "30", "0"), ("2", "0", "20"), ("web.1", "0", "20"))
    }
    assert "REQ/S" in follower.skep("top", "tasks")
    assert read_counter(follower, 'skep_service_requests_total{service="web",class="2xx"}') == 30
    assert read_counter(follower, "skep_task_request_errors_total") == 20


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
def test_promtool_accepts_the_metrics_of_requests(served):
    curl = "curl -fsS --unix-socket /run/skep.sock http://localhost/cluster/stats/metrics"
    metrics = shell.run(served[0], curl)

    subprocess.run(["promtool", "check", "metrics"], input=metrics.encode(), check=True)
    assert "skep_service_request_duration_seconds_bucket" in metrics


def test_history_outlives_a_killed_leader_and_the_restart_of_all_managers(served):
    leader = leader_of(served)
    follower = next(host for host in served if host is not leader)
    wait_until(lambda: list_busy_steps(leader), "a closed step with requests", 60)
    steps = list_busy_steps(leader)
    files = [host.root / f"data/swarm/history/30-{max(steps):.0f}" for host in served]
    wait_until(lambda: all(file.exists() for file in files), "each manager's file", 60)

    def wait_for_steps():
        wait_until(lambda: list_busy_steps(follower).items() >= steps.items(), "the history", 60)

    leader.kill_manager()
    wait_for_steps()
    wait_for_managers(follower, 3)
    for host in served:
        host.kill_manager()
    wait_for_steps()

    assert list_busy_steps(follower, 86400) != {}


def test_demoted_manager_keeps_no_history(served):
    directory = served[2].root / "data/swarm/history"
    wait_until(directory.exists, "the first step", 60)
    wait_for_managers(served[0], 3)

    served[0].docker("node", "demote", served[2].hostname)

    wait_until(lambda: not directory.exists(), "the removal of the history", 60)
