"""A daemon in Docker's place: JSON log files, and the paths in /var/lib/docker.

The daemon runs in private mount and network namespaces, with a /var/lib of its own.
"""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import pytest

from tests.integration.cluster.docker_host import DOCKER_26, find_dockerd, path_with
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.manual.pages import example
from tests.support.waiting import wait_until

_PREPARE = """
for directory in /var/lib /run; do mount -t tmpfs tmpfs $directory; done
mount --make-rshared /; ip link set lo up
mkdir -p /var/lib/docker/containers/old; echo docker > /var/lib/docker/containers/old/data
echo ready; exec cat
"""


@dataclass
class IsolatedNode(Node):
    """A daemon in the namespaces of another process, configured as by `--replace-docker`."""

    holder_pid: int = 0

    @property
    def enter(self):
        return ["nsenter", f"--target={self.holder_pid}", "--mount", "--net", "--wd"]

    @property
    def command(self):
        return [*self.enter, "env", "SKEP_DOCKER_PATHS=1", "TZ=XYZ-5", *super().command]

    @property
    def docker_containers(self):
        return Path(f"/proc/{self.holder_pid}/root/var/lib/docker/containers")

    def shell(self, commands):
        variables = {**os.environ, "DOCKER_HOST": self.url}
        return subprocess.check_output(["sh", "-ec", commands], env=variables, text=True)

    def run_detached(self, script, *flags):
        """Start a container; return its LogPath."""
        started = self.docker("run", "-d", "--network=none", *flags, "busybox", "sh", "-c", script)
        return Path(self.inspect(started.stdout.strip())["LogPath"])


@pytest.fixture(scope="module")
def node():
    command = ["unshare", "--mount", "--net", "sh", "-ec", _PREPARE]
    plain = new_node()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"ready\n"
        with with_busybox(IsolatedNode(plain.root, plain.name, holder_pid=holder.pid)) as isolated:
            yield isolated
    shutil.rmtree(plain.root, ignore_errors=True)


def wait_for_text(path, text):
    def has_text():
        try:
            return text.encode() in path.read_bytes()
        except FileNotFoundError:
            return False

    wait_until(has_text, f"{text} in {path}", 60)


def read_texts(path):
    """Return the texts of a log and of its compressed files, oldest first."""
    rotated = sorted(path.parent.glob("*.gz"), key=lambda file: -int(file.suffixes[-2][1:]))
    content = b"".join(gzip.decompress(file.read_bytes()) for file in rotated) + path.read_bytes()
    return [json.loads(line)["log"] for line in content.splitlines()]


def test_shippers_find_json_log_at_dockers_path(node):
    before = time.time()
    path = Path(node.shell(example("docker-files.md", "json-log")).split()[-1])
    wait_for_text(path, "hello")

    in_container = node.shell(example("docker-files.md", "mount-logs"))

    [on_host] = node.docker_containers.glob(f"{path.parent.name}/*log*")
    assert on_host.read_text() == in_container.splitlines(keepends=True)[0]
    line = json.loads(on_host.read_text())
    assert before <= datetime.fromisoformat(line.pop("time")).timestamp() <= time.time()
    assert line == {"log": "hello\n", "stream": "stdout", "attrs": {"site": "berlin"}}
    [cri_log] = node.root.glob(f"data/containers/{path.parent.name}/*.log")
    assert " stdout F hello\n" in cri_log.read_text()


def test_config_has_no_secrets_and_follows_rename_and_removal(node):
    path = node.run_detached("true hunter2", "--name=first", "-e", "A=hunter2", "-l", "a=b")
    config = path.with_name("config.v2.json")
    wait_for_text(config, '"Running":false')

    node.docker("rename", "first", "second")

    wait_for_text(config, '"Name":"/second"')
    assert json.loads(config.read_text())["Config"]["Labels"] == {"a": "b"}
    assert "hunter2" not in config.read_text()
    node.docker("rm", "second")
    wait_until(lambda: not path.parent.exists(), "the removal of the JSON log")


def test_restarts_and_kills_neither_lose_nor_repeat_lines(node):
    script = """
        trap 'printf end-$i; exit' TERM; i=0
        while :; do seq $((i + 1)) $((i + 200)); i=$((i + 200)); usleep 10000; done
    """
    options = [f"--log-opt={item}" for item in ("max-size=500k", "max-file=999", "compress=true")]
    path = node.run_detached(script, "--name=counter", *options)
    for interrupt in (node.kill, node.stop, node.kill):
        wait_for_text(path, "stdout")
        interrupt()
        node.start()
    node.docker("stop", "counter")
    wait_for_text(path, "end-")

    *lines, last = read_texts(path)

    assert len(lines) >= int(last.removeprefix("end-"))
    assert lines == [f"{number}\n" for number in range(1, len(lines) + 1)]


def test_backlog_of_a_killed_daemon_is_copied_within_max_size(node, tmp_path):
    script = "until test -e /t/go; do usleep 10000; done; seq 9000; touch /t/done; sleep 600"
    path = node.run_detached(script, "-v", f"{tmp_path}:/t", "--log-opt=max-size=100k")
    node.kill()
    (tmp_path / "go").touch()
    wait_until((tmp_path / "done").exists, "the container's output")

    node.start()

    wait_for_text(path, '"9000\\n"')
    assert [*path.parent.glob("*log*")] == [path]
    assert path.stat().st_size < 101_000


def test_exit_during_interrupted_rotation_loses_no_line(node, tmp_path):
    script = "until test -e /t/go; do usleep 10000; done; echo last"
    path = node.run_detached(script, "-v", f"{tmp_path}:/t", "--log-opt=max-size=1m")
    [cri_log] = node.root.glob(f"data/containers/{path.parent.name}/*.log")
    node.kill()
    (tmp_path / "go").touch()
    wait_for_text(cri_log, "last")
    cri_log.rename(f"{cri_log}.1")
    cri_log.touch()

    node.start()

    wait_for_text(path, "last")


def test_service_mounts_dockers_paths_without_warning(node):
    wait_for_text(path := node.run_detached("echo kept | tee /v/file", "-v", "data:/v"), "kept")
    files = f"/v/data/_data/file /d/volumes/data/_data/file /d/containers/*/{path.name}"
    node.docker("swarm", "init", "--advertise-addr=127.0.0.1")
    try:
        wait_until(lambda: '"Paths"' in node.docker("node", "inspect", "self").stdout, "the agent")
        created = node.docker(
            "service", "create", "-d", "--no-resolve-image", "--name=agent",
            "--restart-condition=none", "--mount=type=bind,src=/var/lib/docker/volumes,dst=/v",
            "--mount=type=bind,src=/var/lib/docker/,dst=/d,ro",
            "busybox", "sh", "-c", f"cat {files}",
        )  # fmt: skip

        assert created.stderr == ""
        wait_until(lambda: node.docker("service", "logs", "agent").stdout.count("kept") == 3, "cat")
    finally:
        node.docker("swarm", "leave", "--force")


def test_dockerd_refuses_to_start_while_its_containers_are_covered(node):
    if (dockerd := find_dockerd(DOCKER_26)) is None:
        pytest.skip("needs dockerd: packaging/other_builders.sh")
    command = [*node.enter, "timeout", "60", dockerd, "--iptables=false", "--bridge=none"]
    variables = {**os.environ, "PATH": path_with(DOCKER_26)}

    result = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)

    assert result.returncode == 1
    assert "/var/lib/docker/containers: read-only file system" in result.stderr


def test_turning_off_uncovers_dockers_data_and_deletes_copies(node):
    wait_for_text(path := node.run_detached("echo kept", "--name=last"), "kept")
    node.stop()
    (node.root / "daemon.json").write_text('{"docker-paths": false}')

    node.start()

    assert os.listdir(node.docker_containers) == ["old"]
    assert (node.docker_containers / "old/data").read_text() == "docker\n"
    assert os.listdir(path.parents[1]) == []
    assert " stdout F kept" in Path(node.inspect("last")["LogPath"]).read_text()
    node.stop()
    (node.root / "daemon.json").write_text("{}")
    node.start()
    wait_for_text(path, "kept")
