"""Requests as scripts, old clients and SDKs send them, on real containers."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from tests.integration.node.node import Node
from tests.integration.node.raw_requests import SLEEPER, send_request


def links_of(daemon: Node) -> object:
    """Return the links of the container web, as inspect shows them."""
    host: Any = daemon.inspect("web")["HostConfig"]
    return host["Links"]


def test_read_only_container_cannot_write_hosts_hostname_or_resolv_conf(daemon: Node) -> None:
    """These files are separate mounts."""
    script = "for f in hosts hostname resolv.conf; do echo x >> /etc/$f && echo written; done; true"

    result = daemon.docker("run", "--rm", "--read-only", "busybox", "sh", "-c", script)

    assert result.stdout == ""
    assert result.stderr.count("Read-only file system") == 3


def test_publish_filter_matches_the_host_port(daemon: Node) -> None:
    """`docker stop $(docker ps -q --filter publish=8080)` must stop the right container."""
    daemon.docker("run", "-d", "--name", "web", "-p", "127.0.0.1:18089:80", *SLEEPER)

    matches = [
        daemon.docker("ps", "-q", "--filter", f"publish={port}").stdout for port in ("18089", "80")
    ]

    assert (bool(matches[0]), bool(matches[1])) == (True, False)


def test_port_with_an_empty_list_of_bindings_is_published(daemon: Node) -> None:
    """It gets a free host port, and the response has a warning."""
    body = {"Image": "busybox", "Cmd": "top", "HostConfig": {"PortBindings": {"81/tcp": []}}}

    status, response = send_request(daemon, "POST", "/containers/create?name=any", body)
    daemon.docker("start", "any")

    assert status == 201
    assert "empty list of port-bindings: 81/tcp" in response["Warnings"][0]
    assert daemon.docker("port", "any", "81").stdout


def test_inspect_shows_the_same_defaults_as_docker(daemon: Node) -> None:
    """Tools compare them with their own request."""
    daemon.docker("create", "--name", "it", "-w", "/tmp/", "--pids-limit", "-1", *SLEEPER)

    details: Any = daemon.inspect("it")

    host = details["HostConfig"]
    assert (details["Config"]["WorkingDir"], host["RestartPolicy"]["Name"]) == ("/tmp", "no")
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
def test_run_option_takes_effect(
    daemon: Node, arguments: tuple[str, ...], script: str, output: str
) -> None:
    """The init binary prints no warning, even when it is not PID 1."""
    result = daemon.docker("run", "--rm", *arguments, "busybox", "sh", "-c", script, check=False)

    assert output == result.stdout
    assert "tini" not in result.stderr


def test_link_has_a_name_and_can_be_removed(daemon: Node) -> None:
    """`docker rm --link` removes only the link, and renaming its target does not break it."""
    daemon.docker("run", "-d", "--name", "db", *SLEEPER)
    daemon.docker("run", "-d", "--name", "web", "--link", "db:sql", *SLEEPER)
    daemon.docker("rename", "db", "store")
    store = daemon.inspect("store")["Id"]

    status, details = send_request(daemon, "GET", "/containers/web/sql/json")
    names = daemon.docker("ps", "--no-trunc", "--filter", "name=store", "--format", "{{.Names}}")
    links = [links_of(daemon)]
    daemon.docker("rm", "--link", "/web/sql")
    links.append(links_of(daemon))

    assert (status, details["Id"]) == (200, store)
    assert names.stdout == "store,web/sql\n"
    assert links == [["/store:/web/sql"], None]
    assert send_request(daemon, "GET", "/containers/web/sql/json")[0] == 404
    assert len(daemon.docker("ps", "-q").stdout.split()) == 2


def test_arguments_with_spaces_are_quoted_in_the_list(daemon: Node) -> None:
    """Docker uses single quotes."""
    daemon.docker("create", "busybox", "sh", "-c", 'echo "a b"')

    details = daemon.docker("ps", "-a", "--no-trunc", "--format", "{{.Command}}").stdout

    assert details == '"sh -c \'echo \\"a b\\"\'"\n'


def test_old_versions_show_the_names_of_a_container_among_its_aliases(daemon: Node) -> None:
    """docker-compose 1 reconnects a container to networks where these aliases are missing."""
    daemon.docker("network", "create", "aliases")
    try:
        container_id = daemon.docker("create", "--network", "aliases", "-h", "me", "busybox").stdout
        path = f"containers/{container_id.strip()}/json"
        details = [
            send_request(daemon, "GET", f"/v{version}/{path}")[1] for version in ("1.44", "1.45")
        ]
    finally:
        daemon.remove_containers()
        daemon.docker("network", "rm", "aliases")

    aliases = [
        container["NetworkSettings"]["Networks"]["aliases"]["Aliases"] for container in details
    ]
    assert aliases == [[container_id[:12], "me"], None]


def _find_disk() -> str:
    lines = Path("/proc/partitions").read_text().splitlines()[2:]
    names = [line.split()[3] for line in lines]
    disks = [name for name in names if Path("/sys/block", name).exists()]
    if not disks:
        pytest.skip("needs a disk")
    return f"/dev/{disks[0]}"


def _read_blkio_limits(daemon: Node, ref: str) -> set[str]:
    """Return the block I/O limits in a container's cgroup."""
    state: Any = daemon.inspect(ref)["State"]
    lines = Path(f"/proc/{state['Pid']}/cgroup").read_text().splitlines()
    cgroups = dict(line.split(":", 2)[1:] for line in lines)
    old = Path(f"/sys/fs/cgroup/blkio{cgroups.get('blkio')}").glob("blkio.throttle.*_device")
    files = [*old, Path(f"/sys/fs/cgroup{cgroups.get('')}/io.max")]
    text = " ".join(file.read_text() for file in files if file.exists())
    return {word for word in re.split(r"[ =\n]", text) if word.isdigit()}


def test_update_changes_blkio_limits_of_a_running_container(daemon: Node) -> None:
    """A device that is no longer listed loses its limit."""
    disk = _find_disk()
    daemon.docker("run", "-d", "--name", "it", "--device-read-bps", f"{disk}:1mb", *SLEEPER)
    body = {"BlkioDeviceWriteBps": [{"Path": disk, "Rate": 2 << 20}]}

    status, _ = send_request(daemon, "POST", "/containers/it/update", body)
    both = _read_blkio_limits(daemon, "it")
    send_request(daemon, "POST", "/containers/it/update", {"BlkioDeviceReadBps": []})

    assert status == 200
    assert both == {str(1 << 20), str(2 << 20)}
    assert {str(2 << 20)} == _read_blkio_limits(daemon, "it")
