"""Tunnels beside earlier releases, and on a slow link."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import (
    UpgradableHost,
    cache_release,
)
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, leader_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]

ON_WORKER = ("--constraint", "node.role==worker", "busybox", "sh", "-c", "echo hello; sleep 600")


@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])
@pytest.mark.parametrize(
    ("old_number", "advice"),
    [(0, "upgrade the managers"), (2, "upgrade it")],
    ids=["leader", "node"],
)
def test_earlier_release_refuses_exec_but_serves_service_logs(
    release: str, old_number: int, advice: str
) -> None:
    with hosts_on_a_lan(3, UpgradableHost) as hosts:
        leader, follower, worker = hosts
        hosts[old_number].program = cache_release(release)
        create_swarm(hosts, managers=2, heartbeat="5s")
        load_busybox([worker])
        create_service(follower, "web", *ON_WORKER)
        task_id = wait_for_tasks(follower, "web", 1)[0]["ID"]
        assert leader_of(hosts) is leader

        wait_until(lambda: "hello" in follower.docker("service", "logs", "web").stdout, "the log")
        assert advice in follower.docker("exec", "web.1", "true", check=False).stderr
        assert follower.docker("inspect", "-f", "{{.Status.State}}", task_id).stdout == "running\n"


def test_cp_that_fills_a_slow_link_keeps_its_tunnel_and_the_session(tmp_path: Path) -> None:
    content = os.urandom(8 << 20)
    (tmp_path / "sent").write_bytes(content)
    with hosts_on_a_lan(2) as hosts:
        manager, worker = hosts
        create_swarm(hosts, managers=1)
        load_busybox([worker])
        create_service(manager, "web", *ON_WORKER)
        wait_for_tasks(manager, "web", 1)
        for host in hosts:
            shaping = ("tbf", "rate", "5mbit", "burst", "32kb", "latency", "200ms")
            host.run("tc", "qdisc", "add", "dev", "eth0", "root", *shaping)

        manager.docker("cp", str(tmp_path / "sent"), "web.1:/file")
        manager.docker("cp", "web.1:/file", str(tmp_path / "received"))

        assert (tmp_path / "received").read_bytes() == content
        assert "session.failed" not in worker.log.read_text()
