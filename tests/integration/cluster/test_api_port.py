"""`skep cluster tls` on a manager and two workers. The tests build on each other, in this order."""

from __future__ import annotations

import json
import re
import shlex
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from skep.process import linux
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

_DEFAULT_DENY = """
table inet host { chain input { type filter hook input priority 0; policy drop;
  ct state established,related accept; iif lo accept; tcp dport { 22, 2377, 2378 } accept; }; }
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[Cluster]:
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, managers=1, heartbeat="5s")
        yield hosts


def on_laptop(swarm: Cluster, commands: str, exit_code: int = 0) -> str:
    """Run commands in a shell that has no daemon of its own, beside the manager's files."""
    setup = (
        "rm /run/skep.sock; export DOCKER_CONFIG=$PWD/laptop HOME=$PWD no_proxy='*'\n"
        "unset DOCKER_HOST REQUESTS_CA_BUNDLE CURL_CA_BUNDLE\n"  # these two override docker-py's CA
    )
    return shell.run(swarm[0], setup + commands, exit_code)


def get_states(manager: Host) -> dict[str, str]:
    return {node["Hostname"]: node["State"] for node in manager.get("/cluster/tls")["Nodes"]}


def request(swarm: Cluster, host: Host, path: str, flags: str = "") -> str:
    """Return the HTTP status; 000 if the connection or the handshake fails."""
    url = f"https://{host.address}:2376{path}"
    return on_laptop(swarm, f"curl -s -m 20 -o /dev/null -w '%{{http_code}}' {flags} {url} || true")


def listen_on(host: Host, port: int) -> socket.socket:
    def listen() -> socket.socket:
        with Path("/run/netns", host.network.namespace(host.number)).open("rb") as namespace:
            linux.setns(namespace.fileno(), linux.CLONE_NEWNET)
        return socket.create_server(("", port))

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(listen).result()


def log_in(swarm: Cluster, flags: str = "") -> str:
    shell.run(swarm[0], "skep token create --user alice --one-time > alice.token")
    login = f"skep login {swarm[0].address} --context prod --use --token-stdin < alice.token"
    return on_laptop(swarm, f"{login} {flags}")


def test_port_admits_nobody_until_the_first_administrator_logs_in(swarm: Cluster) -> None:
    manager, node_files = swarm[0], swarm[1].root / "data/swarm"
    opened = shell.run(manager, "skep cluster tls; skep cluster tls-ca > ca.pem")
    statuses = [
        request(swarm, manager, p, "--cacert ca.pem") for p in ("/_ping", "/info", "/nodes")
    ]

    printed = shell.run(manager, example("use-a-laptop.md", "open"))
    [command], [token] = re.findall("skep login .*", printed), re.findall(r"skep_once_\w+", printed)
    output = on_laptop(swarm, f"echo {token} | {command} --token-stdin --use; docker node ls")

    assert ("admits nobody" in opened, statuses) == (True, ["200", "401", "401"])
    assert ("as alice" in output, "Leader" in output) == (True, True)
    assert request(swarm, swarm[1], "/_ping", "-k") == "000"
    certificate, key = next(node_files.rglob("node.crt")), next(node_files.rglob("node.key"))
    as_node = f"--cacert ca.pem --cert {certificate} --key {key}"
    ping = f"curl -sS {as_node} https://{manager.address}:2376/_ping 2>&1 || true"
    assert "unknown ca" in on_laptop(swarm, ping)


def test_taken_port_and_firewall_are_named_and_the_nodes_recover(swarm: Cluster) -> None:
    manager, first, second = swarm
    second.run("nft", _DEFAULT_DENY)

    with listen_on(first, 2376):
        output = shell.run(manager, "skep cluster tls --workers", 1)
    second.run("nft", "add rule inet host input tcp dport 2376 accept")

    assert "host1: cannot listen on port 2376: Address already in use" in output
    assert "host2: its firewall drops connections to 2376/tcp" in output
    wait_until(lambda: not any(n["Message"] for n in manager.get("/cluster/tls")["Nodes"]))
    assert set(get_states(manager).values()) == {"serving"}
    second.run("nft", "delete table inet host")


def test_move_to_a_taken_port_keeps_the_old_one_open(swarm: Cluster) -> None:
    manager = swarm[0]

    with listen_on(manager, 8443):
        shell.run(manager, "skep cluster tls --port 8443", 1)
        statuses = [request(swarm, host, "/_ping", "-k") for host in swarm]
        shell.run(manager, "skep cluster tls --port 2376")

    assert statuses == ["200", "000", "000"]
    assert "need port 2377" in shell.run(manager, "skep cluster tls --port 2377", 1)


def test_worker_has_a_context_but_cannot_pose_as_a_manager_or_get_a_token(swarm: Cluster) -> None:
    worker, names = swarm[2], {"node3": "host2"}
    offer = log_in(swarm)

    on_laptop(swarm, example("use-a-laptop.md", "worker", names))
    on_laptop(
        swarm, example("login.md", "worker-variables", names | {"192.0.2.13": worker.address})
    )

    assert "on a worker (host1, host2)" in offer
    whoami = "SKEP_TOKEN=skep_unknown skep --context prod-host2 auth whoami"
    assert "alice" in on_laptop(swarm, whoami)
    assert request(swarm, worker, "/_ping", "--cacert ca.pem") == "000"
    login = f"skep login {worker.address} --token-stdin < alice.token"
    assert "is a worker" in on_laptop(swarm, login, 1)


def test_token_verifies_the_manager_for_skep_curl_and_docker_py(swarm: Cluster) -> None:
    manager, names = swarm[0], {"node1": swarm[0].address}
    grant = "skep grant add viewer --user monitor --scope '*'; rm ca.pem"
    shell.run(manager, example("use-a-laptop.md", "token") + grant)
    script = shlex.quote(example("login.md", "docker-py", names))

    commands = example("use-a-laptop.md", "use-token", names)
    output = on_laptop(swarm, f"{commands}{sys.executable} -c {script}")

    assert ("monitor" in output, '"Hostname":"host2"' in output, "'host2'" in output) == (True,) * 3


def test_names_and_the_dashboard_change_without_a_restart(swarm: Cluster) -> None:
    manager = swarm[0]
    curl = (
        f"curl -sS --cacert ca.pem --resolve skep.example.com:2376:{manager.address} "
        "-H 'Accept: text/html' https://skep.example.com:2376/dashboard/"
    )
    on_laptop(swarm, curl, 60)

    shell.run(manager, example("dashboard-hosting.md", "open") + example("tls.md", "name"))

    assert "<html" in on_laptop(swarm, curl)
    assert request(swarm, swarm[1], "/dashboard/", "-k") == "404"


def test_promoted_node_serves_as_a_manager_until_it_is_demoted(swarm: Cluster) -> None:
    manager, node = swarm[:2]

    manager.docker("node", "promote", "host1")
    wait_until(lambda: request(swarm, node, "/_ping", "--cacert ca.pem") == "200")
    assert "stays at" in on_laptop(swarm, f"skep login --move {swarm[2].address}", 1)
    moved = on_laptop(swarm, f"skep login --move {node.address}; docker info -f '{{{{.Name}}}}'")
    assert moved.split()[-1] == "host1"
    on_laptop(swarm, f"skep login --move {manager.address}")
    manager.docker("node", "demote", "host1")

    wait_until(lambda: request(swarm, node, "/_ping", "--cacert ca.pem") == "000")
    wait_until(lambda: not node.info()["ControlAvailable"])


def test_logins_outlast_a_new_root_but_not_a_new_ca_of_the_port(swarm: Cluster) -> None:
    manager = swarm[0]
    manager.docker("swarm", "ca", "--rotate", "--quiet")
    on_laptop(swarm, "docker node ls; docker --context prod-host2 ps")

    assert "your own connection" in on_laptop(swarm, "skep cluster tls --rotate-ca", 1)
    shell.run(manager, example("tls.md", "rotate") + "skep cluster tls-ca > ca.pem")

    assert "replaced its CA" in on_laptop(swarm, "skep node ls", 1)
    assert "no credential was sent" in on_laptop(
        swarm, "skep login --token-stdin < monitor.token", 1
    )
    log_in(swarm)
    on_laptop(swarm, "docker node ls; docker --context prod-host2 ps")


def test_port_returns_after_a_restart_without_managers(swarm: Cluster) -> None:
    manager, _, worker = swarm
    manager.stop()
    worker.stop()

    worker.start()

    wait_until(lambda: request(swarm, worker, "/_ping", "-k") == "200")
    on_laptop(swarm, "docker --context prod-host2 ps")
    manager.start()
    wait_until(lambda: manager.info()["ControlAvailable"])
    shell.run(manager, "skep cluster tls")


def test_key_leaves_the_disk_with_autolock_and_the_port_closes(swarm: Cluster) -> None:
    manager, leaver, worker = swarm
    files = [host.root / "data/api-port.json" for host in swarm]
    assert [json.loads(file.read_text())["order"]["port"] for file in files] == [2376] * 3

    shell.run(manager, "docker swarm update --autolock; skep cluster tls")
    assert [file.exists() for file in files] == [False, True, True]
    leaver.docker("swarm", "leave")
    wait_until(lambda: request(swarm, leaver, "/_ping", "-k") == "000")
    closed = shell.run(manager, example("tls.md", "off"))

    assert "The TLS port is closed." in closed
    assert [request(swarm, host, "/_ping", "-k") for host in (manager, worker)] == ["000"] * 2
    assert not any(file.exists() for file in files)
