"""Debian's unmodified docker-compose 1.29: up, scale, build and down."""

from __future__ import annotations

import subprocess
import urllib.request
from pathlib import Path

import pytest

from tests.integration.node.compose_project import BINARY, Project
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-compose")
PROJECT = """
version: "2.4"
services:
  db:
    image: busybox
    init: true
    command: sh -c "echo stored >>/data/rows; sleep 0.2; touch /tmp/up; exec sleep 1000"
    volumes: ["rows:/data"]
    healthcheck:
      test: ["CMD", "test", "-e", "/tmp/up"]
      interval: 200ms
      timeout: 5s
      retries: 50
  web:
    image: busybox
    init: true
    command: sh -c "mkdir /w; echo $$GREETING >/w/index.html; echo up; exec httpd -f -p 80 -h /w"
    depends_on: {db: {condition: service_healthy}}
    environment: {GREETING: hello}
    ports: ["127.0.0.1::80"]
    networks: {default: {aliases: [front]}}
volumes: {rows: {}}
"""
PROJECT_WITH_BUILD = """
version: "2.4"
services:
  box:
    build: {context: ., args: {WHO: ann}}
    command: cat /who /f
"""


@pytest.fixture
def project(killable_daemon: Node, tmp_path: Path) -> Project:
    """Return a project that has not been started, on an empty daemon."""
    (tmp_path / "docker-compose.yml").write_text(PROJECT)
    return Project(killable_daemon, tmp_path)


def test_compose_up_scale_logs_and_down(project: Project) -> None:
    """Services start in dependency order, are reachable by port and name, and leak nothing."""
    before = _state(project.node)
    project("up", "-d")
    port = project("port", "web", "80").strip()
    wait_until(lambda: _get(f"http://{port}/") == b"hello\n", "the web server")
    script = "wget -qO- http://front/ && ping -c1 db >/dev/null && echo reached"
    assert project("exec", "-T", "web", "sh", "-c", script) == "hello\nreached\n"

    project("up", "-d", "--scale", "web=3")
    assert len(project("ps", "-q", "web").split()) == 3
    wait_until(lambda: project("logs", "web").count("| up") == 3, "three servers' logs")
    assert "healthy" in project("ps", "db")

    project("restart", "db")
    network = project.node.docker("network", "inspect", "shop_default", "-f", "{{.Id}}").stdout
    assert f"br-{network[:12]}" in _run("ip", "-o", "link")
    project("down", "-v")
    assert f"br-{network[:12]}" not in _run("ip", "-o", "link")
    assert before == _state(project.node)
    assert {
        kind: resources for kind, resources in project.node.leftovers().items() if resources
    } == {}


def test_volume_data_survives_down_without_v(project: Project) -> None:
    project("up", "-d", "db")
    project("down")
    project("up", "-d", "db")

    rows = project("exec", "-T", "db", "cat", "/data/rows")

    assert rows == "stored\nstored\n"
    project("down", "-v")


def test_only_a_changed_service_is_recreated(project: Project) -> None:
    """Compose finds both containers by their labels."""
    project("up", "-d")
    database = project("ps", "-q", "db")
    web = project("ps", "-q", "web")
    file = project.directory / "docker-compose.yml"
    file.write_text(PROJECT.replace("hello", "good day"))

    project("up", "-d")

    assert database == project("ps", "-q", "db")
    assert web != project("ps", "-q", "web")
    project("down", "-v")


def _state(node: Node) -> dict[str, str]:
    """Return the objects, links, rules, mounts and directories that a project could leak."""
    data = node.root / "data"
    directories = [
        str(path)
        for kind in ("roots", "containers", "volumes")
        for path in sorted((data / kind).glob("[!.]*"))
    ]
    return {
        "objects": node.docker("ps", "-aq").stdout + node.docker("volume", "ls", "-q").stdout,
        "networks": node.docker("network", "ls", "--format", "{{.Name}}").stdout,
        "links": _run("ip", "-o", "link", "show", "type", "bridge", "master", f"br-{node.name}"),
        "rules": _run("nft", "list", "table", "inet", f"skep-{node.name}"),
        "mounts": "\n".join(node.mounts()),
        "trees": "\n".join(directories),
    }


def _run(*command: str) -> str:
    return subprocess.run(command, capture_output=True, check=False, text=True).stdout


def _get(url: str) -> bytes:
    try:
        with urllib.request.urlopen(url, timeout=5) as response:
            content: bytes = response.read()
            return content
    except OSError:
        return b""


def test_project_is_built_and_run(daemon: Node, tmp_path: Path) -> None:
    """A rebuild picks up a changed file and takes the other steps from the cache."""
    project = Project(daemon, tmp_path)
    (tmp_path / "Dockerfile").write_text("FROM busybox\nARG WHO\nRUN echo $WHO >/who\nCOPY f /\n")
    (tmp_path / "f").write_text("one\n")
    (tmp_path / "docker-compose.yml").write_text(PROJECT_WITH_BUILD)

    first = project("run", "--rm", "box")
    (tmp_path / "f").write_text("two\n")
    built = project("build")

    assert first.endswith("ann\none\n")
    assert "Successfully tagged shop_box:latest" in built
    assert " ---> Using cache" in built
    assert project("run", "--rm", "box").endswith("ann\ntwo\n")
    project("down", "--rmi", "all")
