"""Requests as scripts, old clients and SDKs send them, on real containers."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.integration.node.daemon_health import UnixConnection
from tests.integration.node.node import Node

SLEEPER = ("busybox", "sleep", "1000")


def ask(node: Node, method: str, path: str, body: object = None) -> tuple[int, Any]:
    """Return the status and the decoded answer of one request."""
    connection = UnixConnection(node)
    content = None if body is None else json.dumps(body)
    connection.request(method, path, content, {"Content-Type": "application/json"})
    reply = connection.getresponse()
    raw = reply.read()
    connection.close()
    return reply.status, json.loads(raw) if raw else None


def links_of(daemon: Node) -> object:
    """Return the links of the container web, as inspect shows them."""
    host: Any = daemon.inspect("web")["HostConfig"]
    return host["Links"]


def test_a_read_only_container_cannot_write_to_the_files_of_the_engine(daemon: Node) -> None:
    """/etc/hosts, /etc/hostname and /etc/resolv.conf are mounts of their own."""
    script = "for f in hosts hostname resolv.conf; do echo x >> /etc/$f && echo written; done; true"

    done = daemon.docker("run", "--rm", "--read-only", "busybox", "sh", "-c", script)

    assert "" == done.stdout
    assert 3 == done.stderr.count("Read-only file system")


def test_filter_by_published_port_looks_at_the_host_s_port(daemon: Node) -> None:
    """`docker stop $(docker ps -q --filter publish=8080)` must stop the right one."""
    daemon.docker("run", "-d", "--name", "web", "-p", "127.0.0.1:18089:80", *SLEEPER)

    found = [
        daemon.docker("ps", "-q", "--filter", f"publish={port}").stdout for port in ("18089", "80")
    ]

    assert (True, False) == (bool(found[0]), bool(found[1]))


def test_a_port_with_an_empty_list_of_bindings_is_published(daemon: Node) -> None:
    """On any free port, with a warning."""
    wish = {"Image": "busybox", "Cmd": "top", "HostConfig": {"PortBindings": {"81/tcp": []}}}

    status, made = ask(daemon, "POST", "/containers/create?name=any", wish)
    daemon.docker("start", "any")

    assert 201 == status
    assert "empty list of port-bindings: 81/tcp" in made["Warnings"][0]
    assert daemon.docker("port", "any", "81").stdout


def test_defaults_are_shown_in_docker_s_words(daemon: Node) -> None:
    """Tools compare them with what they asked for."""
    daemon.docker("create", "--name", "it", "-w", "/tmp/", "--pids-limit", "-1", *SLEEPER)

    shown: Any = daemon.inspect("it")

    host = shown["HostConfig"]
    assert ("/tmp", "no") == (shown["Config"]["WorkingDir"], host["RestartPolicy"]["Name"])
    assert host["PidsLimit"] is None


@pytest.mark.parametrize(
    ("arguments", "script", "output"),
    [
        (("--ipc", "none"), "ls -d /dev/shm", ""),
        (("--init", "--pid", "host"), "true", ""),
        (("--privileged", "--device", "/dev/null:/dev/foo"), "ls /dev/foo", "/dev/foo\n"),
        (("--cpus", "0.001"), "echo slow", "slow\n"),
        (("--security-opt", "writable-cgroups=true"), "grep -c cgroup.*ro, /proc/mounts", "0\n"),
        (("--hostname", "my_app"), "hostname", "my_app\n"),
        (("--runtime", "io.containerd.runc.v2"), "echo runc", "runc\n"),
        (
            ("--net", "none", "--add-host", "x:host-gateway"),
            "grep -c ^1.*x /etc/hosts",
            "1\n",
        ),
    ],
)
def test_an_option_has_its_effect(
    daemon: Node, arguments: tuple[str, ...], script: str, output: str
) -> None:
    """And no complaint comes from an init program that is not the first process."""
    done = daemon.docker("run", "--rm", *arguments, "busybox", "sh", "-c", script, check=False)

    assert output == done.stdout
    assert "tini" not in done.stderr


def test_a_link_has_a_name_and_can_be_removed(daemon: Node) -> None:
    """`docker rm --link` takes the link alone; a rename of its target does not break it."""
    daemon.docker("run", "-d", "--name", "db", *SLEEPER)
    daemon.docker("run", "-d", "--name", "web", "--link", "db:sql", *SLEEPER)
    daemon.docker("rename", "db", "store")
    store = daemon.inspect("store")["Id"]

    status, shown = ask(daemon, "GET", "/containers/web/sql/json")
    names = daemon.docker("ps", "--no-trunc", "--filter", "name=store", "--format", "{{.Names}}")
    links = [links_of(daemon)]
    daemon.docker("rm", "--link", "/web/sql")
    links.append(links_of(daemon))

    assert (200, store) == (status, shown["Id"])
    assert "store,web/sql\n" == names.stdout
    assert [["/store:/web/sql"], None] == links
    assert 404 == ask(daemon, "GET", "/containers/web/sql/json")[0]
    assert 2 == len(daemon.docker("ps", "-q").stdout.split())


def test_arguments_with_blanks_are_quoted_in_the_list(daemon: Node) -> None:
    """Single quotes, as Docker has them."""
    daemon.docker("create", "busybox", "sh", "-c", 'echo "a b"')

    shown = daemon.docker("ps", "-a", "--no-trunc", "--format", "{{.Command}}").stdout

    assert shown == '"sh -c \'echo \\"a b\\"\'"\n'


def test_old_versions_show_the_names_of_a_container_among_its_aliases(daemon: Node) -> None:
    """docker-compose 1 connects a container anew to networks where they are missing."""
    daemon.docker("network", "create", "aliases")
    try:
        made = daemon.docker("create", "--network", "aliases", "-h", "me", "busybox").stdout
        path = f"containers/{made.strip()}/json"
        shown = [ask(daemon, "GET", f"/v{version}/{path}")[1] for version in ("1.44", "1.45")]
    finally:
        daemon.remove_containers()
        daemon.docker("network", "rm", "aliases")

    aliases = [each["NetworkSettings"]["Networks"]["aliases"]["Aliases"] for each in shown]
    assert [[made[:12], "me"], None] == aliases


def _any_disk() -> str:
    lines = Path("/proc/partitions").read_text().splitlines()[2:]
    names = [line.split()[3] for line in lines]
    found = [name for name in names if Path("/sys/block", name).exists()]
    if not found:
        pytest.skip("needs a disk")
    return f"/dev/{found[0]}"


def _rates(daemon: Node, ref: str) -> set[str]:
    """Return the limits of block devices that the kernel has for a container."""
    state: Any = daemon.inspect(ref)["State"]
    lines = Path(f"/proc/{state['Pid']}/cgroup").read_text().splitlines()
    groups = dict(line.split(":", 2)[1:] for line in lines)
    old = Path(f"/sys/fs/cgroup/blkio{groups.get('blkio')}").glob("blkio.throttle.*_device")
    files = [*old, Path(f"/sys/fs/cgroup{groups.get('')}/io.max")]
    text = " ".join(file.read_text() for file in files if file.exists())
    return {word for word in re.split(r"[ =\n]", text) if word.isdigit()}


def test_limits_of_block_devices_change_in_a_running_container(daemon: Node) -> None:
    """In the kernel; a device that is not named any more has none."""
    disk = _any_disk()
    daemon.docker("run", "-d", "--name", "it", "--device-read-bps", f"{disk}:1mb", *SLEEPER)
    wish = {"BlkioDeviceWriteBps": [{"Path": disk, "Rate": 2 << 20}]}

    status, _ = ask(daemon, "POST", "/containers/it/update", wish)
    both = _rates(daemon, "it")
    ask(daemon, "POST", "/containers/it/update", {"BlkioDeviceReadBps": []})

    assert 200 == status
    assert {str(1 << 20), str(2 << 20)} == both
    assert {str(2 << 20)} == _rates(daemon, "it")
