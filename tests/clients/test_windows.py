"""The `skep` command in a real Python for Windows, against a real node."""

from __future__ import annotations

import json
import platform
import re
import shutil
import signal
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.machine import TIMEOUT_S
from tests.clients.windows import Windows, start_windows
from tests.fakes import client_systems
from tests.integration.cluster.access import create_token
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.node.images import busybox_archive
from tests.support.portable_project import GREETING, PAGE, write_project
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(platform.machine() != "x86_64", reason="Wine needs x86-64")

IMAGE = "busybox:1"
DRIVE_ON_NODE = Path("/C:")
DEPLOY = ("stack", "deploy", "--resolve-image=never")


@pytest.fixture(scope="module")
def windows() -> Iterator[Windows]:
    """Yield a laptop that has logged in to a swarm of one node, and has deployed the project."""
    assert not DRIVE_ON_NODE.exists()
    try:
        with hosts_on_a_lan(1) as (host,), start_windows(host) as windows:
            host.start()
            host.docker("swarm", "init", "--advertise-addr", host.address)
            host.docker("load", stdin=busybox_archive(IMAGE))
            host.skep("cluster", "tls", "--admin", "alice")
            token = f"{create_token(host, 'alice', is_one_time=True)}\r\n".encode()
            windows.skep("login", host.address, "--use", "--token-stdin", stdin=token)
            write_project(windows.project, IMAGE)
            windows.skep(*DEPLOY)
            yield windows
    finally:
        shutil.rmtree(DRIVE_ON_NODE, ignore_errors=True)  # the stack's data directories


def test_simulated_windows_has_nothing_that_the_real_one_lacks(windows: Windows) -> None:
    code = f"""
import importlib.util, json, os, select, signal
names = {client_systems.WINDOWS_NAMES!r}
print(json.dumps([
    [name for module in names for name in names[module] if not hasattr(globals()[module], name)],
    {{member.name: member for member in signal.Signals if member.name.startswith("SIG")}},
]))
"""

    assert json.loads(windows.python("-", stdin=code.encode())) == [
        [],
        client_systems.WINDOWS_SIGNALS,
    ]


def test_files_and_variables_reach_the_task_unchanged(windows: Windows) -> None:
    script = "echo $GREETING; cat html/index.html /run/secrets/key; touch data/a cache/a"

    output = windows.skep("exec", "shop_web", "sh", "-ec", script)

    assert output == f"{GREETING}\n".encode() + PAGE + bytes(range(256))
    assert b"has no changes" in windows.skep(*DEPLOY)


def test_output_is_utf_8_with_the_line_ends_of_unix(windows: Windows) -> None:
    config = windows.skep("stack", "config", "--defaults=0.4.0")

    assert f"GREETING={GREETING}\n".encode() in config
    assert windows.skep("service", "ls", "--format={{.Name}}") == b"shop_web\nshop_worker\n"


def test_reading_commands_succeed(windows: Windows) -> None:
    lines = [
        "access show", "audit", "auth whoami", "claim ls", "cluster status", "config ls",
        "gateway status", "image ls", "node ls", "secret ls", "service history shop_web",
        "service logs shop_web", "stack history shop", "stack logs shop",
        "stack plan --resolve-image never", "stack ps shop", "stack status shop", "status",
        "version", "volume ls",
    ]  # fmt: skip
    # In one process, since Wine takes seconds to start each.
    code = "import sys; from skep.client.main import main\n"
    code += "print('failed:', [line for line in sys.argv[1:] if main(line.split())])"

    assert windows.python("-", *lines, stdin=code.encode()).endswith(b"failed: []\n")


def test_run_passes_binary_streams_and_the_exit_code(windows: Windows) -> None:
    data = bytes(range(256)) + b"\r\n\n"

    assert (
        windows.skep("run", "shop_web", "sh", "-c", "cat; exit 9", stdin=data, exit_code=9) == data
    )


def test_port_forward_reaches_the_task(windows: Windows) -> None:
    with windows.start_python("-m", "skep", "port-forward", "shop_web", "8080:80") as process:
        try:
            curl = ("curl", "-sfm5", "http://127.0.0.1:8080/css/site.css")
            wait_until(lambda: windows.host.run(*curl, check=False) == "p {}\n", "the page", 60)
        finally:
            process.kill()


def test_ctrl_c_ends_a_command_that_waits_for_the_node(windows: Windows) -> None:
    with windows.start_python("-m", "skep", "service", "logs", "-f", "shop_web") as process:
        try:
            assert GREETING.encode() in process.stdout.readline()
            process.send_signal(signal.SIGINT)

            assert process.wait(TIMEOUT_S / 10) == 130
        finally:
            process.kill()


def test_backup_and_bundle_are_whole(windows: Windows) -> None:
    backup, key = windows.project / "state.bak", windows.project / "state.key"

    windows.skep("cluster", "backup", backup.name, "--key-file", key.name)
    windows.skep("doctor", "--bundle", "bundle.tar.gz")

    assert re.fullmatch(rb"\S+\n", key.read_bytes())
    windows.host.skep("cluster", "verify", str(backup), "--key-file", str(key))
    with tarfile.open(windows.project / "bundle.tar.gz") as bundle:
        assert any("/nodes/" in f"/{name}" for name in bundle.getnames())


def test_registry_credentials_come_from_a_helper_that_is_a_batch_file(windows: Windows) -> None:
    helper = windows.prefix / "drive_c/bin/docker-credential-test.cmd"
    helper.parent.mkdir()
    helper.write_bytes(b'@echo {"Username": "alice", "Secret": "x"}\r\n')
    code = "from skep.client.credentials import _ask_helper as ask\n"
    code += "print(ask('docker-credential-test', 'registry.test').username, end='')"

    assert windows.python("-", stdin=code.encode()) == b"alice"


def test_built_canary_is_promoted_and_rolled_back(windows: Windows) -> None:
    source = windows.project / "api"
    (source / "bin").mkdir(parents=True)
    (source / "bin/start").write_text("#!/bin/sh\ntrap exit TERM\nsleep 999 & wait\n")
    (source / "bin/local.txt").write_text("ignored")
    (source / ".dockerignore").write_bytes(b"bin\\*.txt\r\n")
    (source / "Dockerfile").write_bytes(f"FROM {IMAGE}\r\nCOPY . /srv\r\n".encode())
    (source / "compose.yaml").write_text(
        "services: {api: {build: ., command: /srv/bin/start, deploy: {replicas: 2, labels: "
        "{skep.rollout.strategy: canary, skep.rollout.steps: '50:pause,100', "
        "skep.rollout.bake: 1s}}}}"
    )
    deploy = (*DEPLOY, "-c", "api\\compose.yaml")
    list_files = ("exec", "api_api", "ls", "/srv/bin")
    windows.skep(*deploy)
    (source / "bin/new").touch()

    windows.skep(*deploy, "--until-paused")
    windows.skep("rollout", "promote", "api_api")
    windows.skep("stack", "status", "--watch", "api")
    assert windows.skep(*list_files) == b"new\nstart\n"

    windows.skep("stack", "rollback", "--now", "api")
    assert windows.skep(*list_files) == b"start\n"
    windows.skep("stack", "rm", "api")
