"""Builds of several images with `buildx bake` and `compose`."""

from __future__ import annotations

import os
import signal
from dataclasses import replace

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins
from tests.support.waiting import wait_until

pytestmark = needs_plugins

TARGETS = """
target "lower" {
  dockerfile-inline = "FROM busybox\\nRUN echo lower >/lower"
  tags = ["lower"]
}
target "upper" {
  dockerfile-inline = "FROM base\\nRUN cat /lower >/upper"
  contexts = { base = "target:lower" }
  tags = ["upper"]
}
"""
SERVICES = """
services:
  one:
    build: .
    image: one
  two:
    build: {context: ., target: second}
    image: two
"""
WATCHED = """
services:
  app:
    build: .
    container_name: watched
    command: sleep 999
    stop_signal: KILL
    network_mode: none
    develop:
      watch:
        - {action: sync, path: src, target: /src}
        - {action: rebuild, path: version}
"""


def test_bake_uses_one_target_as_the_context_of_another(every_client: Project) -> None:
    (every_client.directory / "docker-bake.hcl").write_text(TARGETS)

    printed = every_client.docker("buildx", "bake", "--progress=plain", "lower", "upper")

    assert printed.code == 0, printed.err
    assert every_client.run("upper", "cat /upper") == "lower\n"


def test_compose_builds_its_services(every_client: Project) -> None:
    every_client.write("FROM busybox AS second\nCOPY f /f\nFROM second\nRUN cat /f >/g\n", f="text")
    (every_client.directory / "compose.yaml").write_text(SERVICES)

    printed = every_client.docker("compose", "build")

    assert printed.code == 0, printed.err
    assert every_client.run("one", "cat /g") == "text"
    assert every_client.run("two", "cat /f") == "text"


def test_compose_up_builds_and_watch_syncs_and_rebuilds(every_client: Project) -> None:
    folder = every_client.directory.parent
    # Compose leaves the watch's pid file behind, and refuses to start if a process has that pid.
    project = replace(every_client, environment={"XDG_RUNTIME_DIR": str(folder)})
    log = folder / "log"
    project.write("FROM busybox\nCOPY src /src\nCOPY version /\n", src__page="1", version="1")
    (project.directory / "compose.yaml").write_text(WATCHED)
    assert project.docker("compose", "up", "--build", "-d").code == 0

    def read_files() -> str:
        return project.docker("exec", "watched", "cat", "/src/page", "/version").out

    with log.open("w") as out, project.start("compose", "watch", "--no-up", output=out) as watch:
        try:
            wait_until(lambda: "Watch enabled" in log.read_text(), "the watch", 60)
            (project.directory / "src/page").write_text("2")
            wait_until(lambda: read_files() == "21", "the synced file", 60)
            (project.directory / "version").write_text("3")
            wait_until(lambda: read_files() == "23", "the rebuilt container", 60)
        finally:
            os.killpg(watch.pid, signal.SIGTERM)
