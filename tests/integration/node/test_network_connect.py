"""`docker network connect` and `disconnect` through the CLI."""

from __future__ import annotations

import json
import secrets
import subprocess
import time
from collections.abc import Iterator
from urllib.request import urlopen

import pytest

from tests.integration.node.node import Node
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "1000")
WEB = ("busybox", "sh", "-c", "mkdir /w; echo hello > /w/index.html; httpd -f -h /w")


@pytest.fixture
def networks(daemon: Node) -> Iterator[tuple[str, str]]:
    """Yield two user-defined networks, in alphabetical order."""
    key = secrets.token_hex(3)
    octet = secrets.randbelow(250)
    names = f"a{key}", f"b{key}"
    before = list_firewall_table(daemon)
    for index, name in enumerate(names):
        daemon.docker("network", "create", "--subnet", f"10.217.{octet}.{index * 128}/25", name)
    yield names
    daemon.remove_containers()
    for name in names:
        daemon.docker("network", "rm", name)
    wait_until(lambda: not daemon.leftovers()["netns"], "the namespaces to be removed")
    assert list_firewall_table(daemon) == before
    assert not any(daemon.leftovers().values())


def list_firewall_table(daemon: Node) -> str:
    """Return the daemon's firewall table."""
    name = f"skep-{daemon.name}"
    return subprocess.run(
        ["nft", "list", "table", "inet", name], capture_output=True, text=True, check=True
    ).stdout


def exec_output(daemon: Node, name: str, *command: str) -> str:
    """Run a command in a container and return its output."""
    return daemon.docker("exec", name, *command).stdout


def endpoints_of(daemon: Node, name: str) -> dict[str, dict[str, object]]:
    """Return a container's networks as inspect shows them."""
    text = daemon.docker("inspect", "-f", "{{json .NetworkSettings.Networks}}", name).stdout
    networks: dict[str, dict[str, object]] = json.loads(text)
    return networks


def assert_refused(daemon: Node, *command: str) -> str:
    """Assert that a docker command fails, and return its stderr."""
    result = daemon.docker(*command, check=False)
    assert result.returncode != 0, result.stdout
    return result.stderr


def test_running_container_connects_and_disconnects(
    daemon: Node, networks: tuple[str, str]
) -> None:
    """The interface, route, hosts file, DNS and inspect output change immediately."""
    first, second = networks
    daemon.docker("run", "-d", "--name", "web1", "--network", first, *SLEEP)
    daemon.docker("run", "-d", "--name", "other1", "--network", second, *SLEEP)

    daemon.docker("network", "connect", "--alias", "shop", second, "web1")

    ip = str(endpoints_of(daemon, "web1")[second]["IPAddress"])
    assert ip in exec_output(daemon, "other1", "nslookup", "shop")
    assert "1 packets received" in exec_output(daemon, "other1", "ping", "-c1", "web1")
    assert f"{ip}\t" in exec_output(daemon, "web1", "cat", "/etc/hosts")
    assert "eth1" in exec_output(daemon, "web1", "ip", "link")
    daemon.docker("network", "disconnect", first, "web1")
    assert set(endpoints_of(daemon, "web1")) == {second}
    assert "eth0" not in exec_output(daemon, "web1", "ip", "link")
    assert "dev eth1" in exec_output(daemon, "web1", "ip", "route", "show", "default")


def test_stopped_container_starts_with_its_new_networks(
    daemon: Node, networks: tuple[str, str]
) -> None:
    """Disconnected networks stay disconnected, even the last one."""
    first, second = networks
    daemon.docker("create", "--name", "web1", "--network", first, *SLEEP)
    network = json.loads(daemon.docker("network", "inspect", second).stdout)[0]
    subnet = str(network["IPAM"]["Config"][0]["Subnet"]).rsplit(".", 1)[0]

    daemon.docker("network", "connect", "--ip", f"{subnet}.200", second, "web1")
    daemon.docker("network", "disconnect", first, "web1")
    daemon.docker("start", "web1")

    assert endpoints_of(daemon, "web1")[second]["IPAddress"] == f"{subnet}.200"
    assert set(endpoints_of(daemon, "web1")) == {second}
    daemon.docker("network", "disconnect", second, "web1")
    daemon.docker("restart", "-t", "0", "web1")
    assert endpoints_of(daemon, "web1") == {}


def test_gw_priority_selects_the_default_route(daemon: Node, networks: tuple[str, str]) -> None:
    """Without a priority, the first network by name provides the route."""
    first, second = networks
    attachment = f"name={second},gw-priority=5"
    daemon.docker(
        "run", "-d", "--name", "web1", "--network", first, "--network", attachment, *SLEEP
    )
    daemon.docker("run", "-d", "--name", "web2", "--network", second, "--network", first, *SLEEP)

    def gateway(name: str, network: str) -> str:
        return str(endpoints_of(daemon, name)[network]["Gateway"])

    assert gateway("web1", second) in exec_output(daemon, "web1", "ip", "route", "show", "default")
    assert gateway("web2", first) in exec_output(daemon, "web2", "ip", "route", "show", "default")


def test_published_ports_follow_the_gateway(daemon: Node, networks: tuple[str, str]) -> None:
    """The host port stays the same."""
    first, second = networks
    daemon.docker("run", "-d", "--name", "web1", "--network", second, "-p", "127.0.0.1::80", *WEB)
    port = daemon.docker("port", "web1", "80").stdout

    def fetch_page() -> str:
        with urlopen(f"http://{port.strip()}/", timeout=5) as response:
            return str(response.read().decode())

    assert fetch_page() == "hello\n"
    daemon.docker("network", "connect", first, "web1")
    assert fetch_page() == "hello\n"
    daemon.docker("network", "disconnect", second, "web1")
    assert fetch_page() == "hello\n"
    assert daemon.docker("port", "web1", "80").stdout == port


def test_connected_networks_survive_a_daemon_crash(killable_daemon: Node) -> None:
    """Links, DNS names and routes are unchanged."""
    killable_daemon.docker("network", "create", "late")
    killable_daemon.docker("run", "-d", "--name", "web1", *SLEEP)
    killable_daemon.docker("network", "connect", "late", "web1")
    before = endpoints_of(killable_daemon, "web1")

    killable_daemon.kill()
    killable_daemon.start()

    assert endpoints_of(killable_daemon, "web1") == before
    assert "late" in exec_output(
        killable_daemon, "web1", "nslookup", str(before["late"]["IPAddress"])
    )
    killable_daemon.docker("network", "disconnect", "late", "web1")
    killable_daemon.docker("network", "rm", "late")


def test_connect_and_disconnect_emit_events(daemon: Node, networks: tuple[str, str]) -> None:
    """The events carry the network's name and driver."""
    first, _ = networks
    daemon.docker("run", "-d", "--name", "web1", *SLEEP)
    daemon.docker("network", "connect", first, "web1")
    daemon.docker("network", "disconnect", first, "web1")

    command = ["events", "--since", "1m", "--until", f"{time.time():.6f}", "--format", "{{json .}}"]
    lines = daemon.docker(*command, "-f", f"network={first}", "-f", "type=network").stdout
    events = [json.loads(line) for line in lines.splitlines()]

    actions = [event["Action"] for event in events]
    assert actions == ["create", "connect", "disconnect"]
    assert events[1]["Actor"]["Attributes"]["type"] == "bridge"
    assert events[1]["Actor"]["Attributes"]["name"] == first


def test_invalid_connects_are_refused_with_the_docker_messages(
    daemon: Node, networks: tuple[str, str]
) -> None:
    """Clients match on these messages, and the container's networks are unchanged."""
    first, second = networks
    daemon.docker("run", "-d", "--name", "web1", "--network", first, *SLEEP)
    daemon.docker("run", "-d", "--name", "host1", "--network", "host", *SLEEP)
    cases = {
        ("connect", first, "web1"): f"endpoint with name web1 already exists in network {first}",
        ("connect", "nope", "web1"): "network nope not found",
        ("connect", first, "nope"): "No such container: nope",
        ("connect", first, "host1"): "sharing network namespace",
        ("connect", "host", "web1"): "connected to host network",
        ("connect", "none", "web1"): "private (none) mode",
        ("connect", "--ip", "172.31.255.9", "bridge", "web1"): "user defined networks only",
        ("connect", "--ip", "192.0.2.9", second, "web1"): "192.0.2.9",
        ("disconnect", second, "web1"): "is not connected to",
        ("disconnect", "-f", second, "web1"): "is not connected to",
    }

    for command, message in cases.items():
        assert message in assert_refused(daemon, "network", *command), command
    assert set(endpoints_of(daemon, "web1")) == {first}
    assert "has active endpoints" in assert_refused(daemon, "network", "rm", first)


def test_links_on_the_default_bridge_set_hosts_entries_and_env(daemon: Node) -> None:
    """The default bridge has no DNS, and the linked container must be running."""
    daemon.docker("run", "-d", "--name", "db1", "--expose", "5432", "-e", "USER=me", *SLEEP)
    daemon.docker("run", "-d", "--name", "web1", "--link", "db1:sql", *SLEEP)
    ip = str(endpoints_of(daemon, "db1")["bridge"]["IPAddress"])

    assert f"{ip}\tsql\n" in exec_output(daemon, "web1", "cat", "/etc/hosts")
    variables = exec_output(daemon, "web1", "cat", "/proc/1/environ").split("\0")
    assert f"SQL_PORT_5432_TCP=tcp://{ip}:5432" in variables
    assert "SQL_ENV_USER=me" in variables
    daemon.docker("kill", "db1")
    message = assert_refused(daemon, "restart", "-t", "0", "web1")
    assert "Cannot link to a non running container: /db1 AS /web1/sql" in message
    assert "could not get container for no1" in assert_refused(
        daemon, "run", "--link", "no1:x", "busybox", "true"
    )
