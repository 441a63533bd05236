"""ten-minutes.md from its first command to its last, with PostgreSQL, restic and Pebble."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.integration.application.images import make_hub_images
from tests.integration.cluster.gateway import needs_haproxy
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.pebble import needs_pebble, pebble_on, use_pebble
from tests.integration.node.images import docker_archive
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.manual.project import Project
from tests.support.waiting import wait_until

needs_restic = pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
pytestmark = [needs_hosts, needs_haproxy, needs_pebble, needs_restic, pytest.mark.timeout(600)]

HOSTS = 2
DOCKERFILE = """
FROM busybox
COPY --chmod=755 blog /bin/
COPY index.html /www/
STOPSIGNAL KILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
"""
SOURCE = {
    "Dockerfile": DOCKERFILE,
    "blog": '#!/bin/sh\necho "$1: ${#DB_PASSWORD} characters"\n',
    "index.html": "1\n",
    "db-password.txt": "correct-horse\n",
}


def test_blog_is_deployed_released_and_rolled_back(swarm: Cluster, tmp_path: Path) -> None:
    manager = swarm[0]
    _, postgres, _ = make_hub_images()
    manager.docker("load", stdin=docker_archive([postgres]))
    repository = f"RESTIC_REPOSITORY={tmp_path}/backups\nRESTIC_PASSWORD=hush\n"
    manager.docker("secret", "create", "backups", "-", stdin=repository.encode())
    manager.skep("cluster", "label", "skep.backup.repository=backups")
    no_visitors = {"bake: 5m": 'bake: 1s, min-requests: "off"'}
    compose = example("ten-minutes.md", "compose.yaml", no_visitors)
    with pebble_on(manager) as pebble, Project(manager, compose) as project:
        use_pebble(manager, pebble)
        for name, text in SOURCE.items():
            (project.folder / name).write_text(text)

        def wait_for_releases(expected: str) -> None:
            curl = (
                "curl", "-fs", "--noproxy", "*", "--cacert", str(pebble.root),
                "--resolve", f"blog.example.com:443:{manager.address}",
                "https://blog.example.com/?[1-4]",
            )  # fmt: skip
            wait_until(
                lambda: sorted(manager.run(*curl, check=False).split()) == list(expected),
                f"the releases {expected}",
                90,
            )

        output = project.run(example("ten-minutes.md", "deploy"))
        assert not re.search(r"(Hazard|Warning) \(", output)
        wait_for_releases("1111")
        assert "check: 13 characters" in project.run(example("ten-minutes.md", "inspect"))
        assert "blog_newsletter" in manager.skep("service", "schedules")

        (project.folder / "index.html").write_text("2\n")
        deploy, promote = example("ten-minutes.md", "release").splitlines()
        project.run(deploy)
        wait_for_releases("1112")
        project.run(promote)
        wait_for_releases("2222")

        project.run(example("ten-minutes.md", "rollback"))
        wait_for_releases("1111")
