"""The examples and promises of wireguard.md, on three nodes. The tests build on each other."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, running_tasks, wait_for_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import join, wait_for_node_state
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [
    needs_hosts,
    pytest.mark.skipif(not shutil.which("wg"), reason="needs wireguard-tools"),
    pytest.mark.timeout(300),
]

NEEDS_NEW_SWARM = True
PORT = 8080
BLOCK_PORT = (
    "add table inet blocked; add chain inet blocked in { type filter hook input priority -500; }; "
    "add chain inet blocked out { type filter hook output priority -500; }; "
    "add rule inet blocked in udp dport 51820 drop; add rule inet blocked out udp sport 51820 drop"
)


@pytest.fixture(scope="module")
def manager(swarm: Cluster) -> Host:
    """Provide the manager of a swarm in which only the first worker runs the web service."""
    create_service(
        swarm[0], "web", f"--publish={PORT}:80", "--constraint=node.hostname==host1", "busybox",
        "sh", "-c", "echo ok >/tmp/index.html; exec httpd -f -h /tmp",
    )  # fmt: skip
    wait_for_tasks(swarm[0], "web", 1)
    for host in swarm:
        wait_until_served(host)
    return swarm[0]


def wait_until_served(host: Host) -> None:
    command = "busybox", "timeout", "2", "busybox", "wget", "-qO-", f"http://{host.address}:{PORT}"
    wait_until(lambda: host.run(*command, check=False) == "ok\n", f"{host.hostname} to serve", 60)


@contextmanager
def no_request_fails(manager: Host, entry: Host) -> Iterator[None]:
    """Send requests into the routing mesh on a node without the task, which must not restart."""
    task_ids = [task["ID"] for task in running_tasks(manager, "web")]
    netns = Path("/run/netns", manager.network.namespace(manager.number))
    with steady_load(netns, entry.address, PORT, 20) as stats:
        yield
    assert (stats.lost, stats.sent > 0) == ([], True)
    assert [task["ID"] for task in running_tasks(manager, "web")] == task_ids


def get_status(manager: Host):
    return manager.get("/cluster/wireguard")


def read_keys(host: Host, column: str = "public-key") -> set[str]:
    """Return the interface's own public key, or with "peers" those of its peers."""
    links = json.loads(host.run("ip", "-json", "address", "show", "to", "251.0.0.0/16"))
    names = [link["ifname"] for link in links if link]
    return {key for name in names for key in host.run("wg", "show", name, column).split()}


def wait_until_connected(manager: Host, count: int) -> None:
    def is_connected() -> bool:
        status = get_status(manager)
        peer_counts = [node["DirectPeerCount"] for node in status["Nodes"] if node["IsReady"]]
        return status["IsEncrypted"] and peer_counts == [count - 1] * count

    wait_until(is_connected, f"{count} nodes to reach each other", 60)


def test_enable_and_rotate_fail_no_request(swarm: Cluster, manager: Host) -> None:
    assert shell.run(manager, example("span-providers.md", "is-encrypted")) == "false\n"

    with no_request_fails(manager, swarm[2]):
        output = shell.run(manager, example("span-providers.md", "enable"))
        old_keys = {node["PublicKey"] for node in get_status(manager)["Nodes"]}
        shell.run(manager, example("span-providers.md", "rotate"))

    assert "WireGuard is on: traffic between nodes is encrypted" in output
    assert shell.run(manager, example("span-providers.md", "is-encrypted")) == "true\n"
    new_keys = {node["PublicKey"] for node in get_status(manager)["Nodes"]}
    assert (len(new_keys), new_keys & old_keys) == (3, set())
    assert {key for host in swarm for key in read_keys(host)} == new_keys


def test_update_of_the_swarm_cannot_turn_it_off(manager: Host) -> None:
    manager.docker("swarm", "update", "--task-history-limit", "3")

    output = shell.run(manager, "skep cluster label skep.wireguard=off", exit_code=1)

    assert "run `skep wireguard disable`" in output
    assert get_status(manager)["IsEnabled"]


def test_rotation_waits_for_a_killed_daemon_and_survives_kills(
    swarm: Cluster, manager: Host
) -> None:
    old_keys = {key for host in swarm for key in read_keys(host)}

    with no_request_fails(manager, swarm[2]):
        swarm[1].crash()
        output = shell.run(manager, "skep wireguard rotate --timeout 2s", exit_code=4)
        assert "the daemon of host1 to connect" in output
        assert {key for host in swarm for key in read_keys(host)} == old_keys
        for host in (swarm[2], manager):  # both have announced their next keys
            host.crash()
            host.start()
        swarm[1].start()
        wait_for_node_state(manager, swarm[1], "Ready")
        wait_until(lambda: not get_status(manager)["WaitingFor"], "the rotation", 90)

    assert not old_keys & {key for host in swarm for key in read_keys(host)}


def test_removed_node_is_shut_out_and_returns_with_a_new_key_and_address(
    swarm: Cluster, manager: Host
) -> None:
    removed, (key,) = swarm[2], read_keys(swarm[2])

    manager.docker("node", "rm", "--force", removed.hostname)

    for host in swarm[:2]:
        wait_until(lambda host=host: key not in read_keys(host, "peers"), "the peer to go")
    removed.docker("swarm", "leave", "--force")
    assert read_keys(removed) == set()
    join(removed, manager, "worker")
    wait_until_connected(manager, 3)
    node = get_status(manager)["Nodes"][2]
    assert (node["Address"], node["PublicKey"] == key) == ("251.0.0.4", False)
    wait_until_served(removed)


def test_forced_and_restored_clusters_stay_encrypted(swarm: Cluster, manager: Host) -> None:
    shell.run(manager, example("swarm.md", "backup"))
    shell.run(manager, "skep wireguard rotate")  # the backup's keys are now out of date

    manager.docker("swarm", "init", "--force-new-cluster")
    wait_until_connected(manager, 3)

    manager.docker("swarm", "leave", "--force")
    shell.run(manager, example("swarm.md", "restore"))
    wait_until_connected(manager, 3)
    for host in swarm:
        wait_until_served(host)


def test_disable_asks_and_fails_no_request(swarm: Cluster, manager: Host) -> None:
    assert "add --yes" in shell.run(manager, example("wireguard.md", "disable"), exit_code=1)

    with no_request_fails(manager, swarm[2]):
        shell.run(manager, example("wireguard.md", "disable", {"disable": "disable --yes"}))
        wait_until(lambda: not any(map(read_keys, swarm)), "the interfaces to go")


def test_enable_waits_for_a_blocked_port_and_changes_no_traffic(
    swarm: Cluster, manager: Host
) -> None:
    swarm[1].run("nft", BLOCK_PORT)

    with no_request_fails(manager, swarm[2]):
        shell.run(manager, "skep wireguard enable --detach")
        findings = lambda: manager.skep("status", check=False)  # noqa: E731
        wait_until(lambda: "allow UDP port 51820" in findings(), "the finding", 60)
        output = shell.run(manager, "skep wireguard enable --timeout 1s", exit_code=4)
        assert f"host0 ({manager.address}) and host1 ({swarm[1].address}) do not reach" in output
        assert "allow UDP port 51820" in shell.run(swarm[2], "skep doctor")
        assert get_status(manager)["Phase"] == "preparing"

        swarm[1].run("nft", "delete table inet blocked")
        shell.run(manager, "skep wireguard enable")
