"""A running node keeps all of its features after an upgrade has replaced its files."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, copy_checkout
from tests.integration.cluster.services import create_service, wait_for_tasks
from tests.integration.cluster.swarm import init_swarm
from tests.integration.node.images import busybox_archive
from tests.support.waiting import wait_until

_CANARY = (
    "--label=skep.rollout.strategy=canary",
    "--label=skep.rollout.steps=50:pause,100",
    "--no-resolve-image",
)


def replace_files(installation: Path, old_pids: list[int]) -> None:
    """Install a version that fails in the running processes, and works in those that they start."""
    guard = f"\nassert __import__('os').getpid() not in {old_pids}, 'imported new code'\n"
    for file in installation.rglob("*.py"):
        text = file.read_text()
        file.unlink()
        file.write_text(text + guard)


@pytest.mark.timeout(300)  # it takes most of the default two minutes beside other clusters
def test_features_work_at_their_first_use_after_the_files_were_replaced(tmp_path: Path) -> None:
    context = tmp_path / "context"
    context.mkdir()
    (context / "Dockerfile").write_text("FROM busybox\nCOPY *.txt /\nRUN cp /a.txt /b.txt\n")
    (context / "a.txt").write_text("built")
    with hosts_on_a_lan(1, UpgradableHost) as (host,):
        host.program = copy_checkout(tmp_path / "installation")
        host.start()
        init_swarm(host, "--advertise-addr", host.address)

        replace_files(host.program, host.daemon_pids())

        host.docker("load", stdin=busybox_archive())
        host.docker("build", "-t", "web:2", str(context))
        assert host.docker("run", "--rm", "-v", "data:/data", "web:2", "cat", "/b.txt").stdout == (
            "built"
        )
        host.docker("secret", "create", "key", "-", stdin=b"value")
        assert host.docker("secret", "ls", "--format", "{{.Name}}").stdout == "key\n"
        create_service(host, "web", *_CANARY, "--secret=key", "busybox", "sleep", "1000")
        wait_for_tasks(host, "web", 1)
        host.docker("service", "update", "-d", "--no-resolve-image", "--image=web:2", "web")
        host.skep("rollout", "status", "--until-paused", "web")
        host.skep("rollout", "abort", "web")
        wait_until(lambda: host.get("/services/web/rollout")["State"] == "aborted", "the abort")
        # The first request to a registry imports aiohttp. Nothing listens in the host's namespace.
        pull = host.docker("pull", "127.0.0.1:5000/web", check=False)
        assert "connection refused" in pull.stderr
        assert "/skep/health" in host.get("/openapi.json")["paths"]
        assert "imported new code" not in host.log.read_text()
