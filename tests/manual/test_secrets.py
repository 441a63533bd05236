"""The examples of docs/secrets.md, on three nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, remove_services
from tests.integration.node.node import wait_until
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = needs_hosts


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    """Yield the first manager; afterwards remove all services, secrets and configs."""
    yield swarm[0]
    remove_services(swarm)
    for kind in ("secret", "config"):
        if ids := swarm[0].docker(kind, "ls", "-q").stdout.split():
            swarm[0].docker(kind, "rm", *ids, check=False)  # the leader may remove older versions


# Versions


def test_rotated_secret_and_config_reach_the_task(manager: Host) -> None:
    manager.docker("secret", "create", "password", "-", stdin=b"old")
    manager.docker("config", "create", "settings", "-", stdin=b"old")
    script = "echo $(cat /run/secrets/password /settings); sleep 1000"
    create_service(
        manager, "web", "--secret=password", "--config=settings", "busybox", "sh", "-c", script
    )
    (shell.home(manager) / "new-password.txt").write_text("new password\n")
    (shell.home(manager) / "settings.conf").write_text("new settings\n")

    shell.run(manager, example("secrets.md", "rotate"))

    wait_until(
        lambda: (
            "new password new settings"
            in manager.docker("service", "logs", "web", check=False).stdout
        ),
        "both new versions",
        60,
    )


# Change without a restart


# Environment variables


# Generated secrets and expiry


# Secret drivers
