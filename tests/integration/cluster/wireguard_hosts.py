"""Inspect WireGuard on test hosts, and send marked traffic through it."""

from __future__ import annotations

import http.client
import os
import socket
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import Any

from skep.api.types.networking.wireguard import WIREGUARD_NODE_SUBNET
from tests.integration.cluster.cleartext import MARKER
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import read_cmdline
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import TIMEOUT_SCALE, wait_until

# The page fills many packets, so that a wrong MTU shows.
PAGE = f"{MARKER}\n".encode() * 2000
SERVER = ("busybox", "sh", "-c", f"yes {MARKER} | head -2000 >/index.html; exec httpd -f -h /")
_DISCARD_PORT = 9
_SEND_INTERVAL_S = 0.05


def read_wireguard_nodes(manager: Host) -> dict[str, dict[str, Any]]:
    """Return each node's WireGuard status, by hostname."""
    return {node["Name"]: node for node in manager.get("/cluster/wireguard")["Nodes"]}


def read_wireguard_keys(manager: Host) -> set[str]:
    """Return the public keys that the nodes use."""
    return {node["PublicKey"] for node in read_wireguard_nodes(manager).values()}


def find_wireguard_interface(host: Host) -> str:
    """Return the name of a host's WireGuard interface."""
    return host.run("ip", "-o", "address", "show", "to", str(WIREGUARD_NODE_SUBNET)).split()[1]


def list_wireguard_go(host: Host) -> list[int]:
    """Return the PIDs of a host's wireguard-go processes."""
    return [
        pid
        for pid in host.network.processes(host.number)
        if os.path.basename(read_cmdline(pid).partition(b"\0")[0]).startswith(b"wireguard")
    ]


def find_task(host: Host, service: str, network: str = "net") -> tuple[Path, str]:
    """Return the network namespace of a host's task, and its address on a network.

    This needs no manager.
    """
    path = f'/containers/json?filters={{"label":["com.docker.swarm.service.name={service}"]}}'
    wait_until(lambda: len(host.get(path)) == 1, f"the task of {host.hostname}", 60)
    settings = host.get(f"/containers/{host.get(path)[0]['Id']}/json")["NetworkSettings"]
    return Path(settings["SandboxKey"]), settings["Networks"][network]["IPAddress"]


def serves_page(netns: Path, address: str, port: int = 80) -> bool:
    """Return whether a client in a network namespace gets the whole page of `SERVER`."""

    def fetch() -> bool:
        connection = http.client.HTTPConnection(address, port, timeout=3 * TIMEOUT_SCALE)
        try:
            connection.request("GET", "/", headers={"Host": "site.test"})
            return connection.getresponse().read() == PAGE
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    return in_namespace(netns, fetch)


def wait_until_tasks_connect(hosts: Sequence[Host], network: str = "net") -> None:
    """Wait until each host's task of the service `web` gets the page from each of the others."""

    def connects(client: Host, server: Host) -> bool:
        return serves_page(find_task(client, "web")[0], find_task(server, "web", network)[1])

    for client, server in permutations(hosts, 2):
        wait_until(
            partial(connects, client, server),
            f"the task of {client.hostname} to reach that of {server.hostname}",
            60,
        )


class MarkerSender:
    """Sends datagrams with the marker. Unlike requests, they leave even if no peer answers."""

    def __init__(self, flows: list[tuple[socket.socket, str]]) -> None:
        self.stopping = threading.Event()
        self._flows = flows
        self._rounds = 0

    def wait_for_datagrams(self) -> None:
        """Return when every flow has sent several datagrams from now on."""
        target = self._rounds + 5
        wait_until(lambda: self._rounds >= target, "marked datagrams")

    def run(self) -> None:
        """Send until `stopping` is set."""
        while not self.stopping.wait(_SEND_INTERVAL_S):
            for sender, address in self._flows:
                with suppress(OSError):  # a fault has taken the route away
                    sender.sendto(MARKER.encode(), (address, _DISCARD_PORT))
            self._rounds += 1


@contextmanager
def send_markers(flows: Iterable[tuple[Path, str]]) -> Iterator[MarkerSender]:
    """Send the marker steadily from each network namespace to its address."""

    def open_socket() -> socket.socket:
        return socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    with ExitStack() as stack:
        sender = MarkerSender(
            [(stack.enter_context(in_namespace(netns, open_socket)), to) for netns, to in flows]
        )
        thread = threading.Thread(target=sender.run)
        thread.start()
        stack.callback(thread.join)
        stack.callback(sender.stopping.set)
        yield sender
