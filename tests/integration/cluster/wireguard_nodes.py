"""Engines with WireGuard on the simulated internet. The test takes the place of the managers."""

from __future__ import annotations

import json
import secrets
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeer
from tests.integration.cluster.cleartext import MARKER
from tests.integration.cluster.internet import Internet, Nat, Provider, Site
from tests.integration.cluster.lan import read_cmdline, run
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_SITES = (
    Site(Provider.A),
    Site(Provider.B, Nat.ONE_TO_ONE),
    Site(Provider.A, Nat.MASQUERADE, "worker"),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)
_NAMES = ("public", "cloud", "office", "home", "neighbour")
_OFFICE, _NEIGHBOUR = 2, 4
_PEER_PORT, _VXLAN_PORT = 2378, 4789


class _InternetWithNeighbour(Internet):
    """Has a fifth host, behind the router of the third."""

    def _add_host(self, number):
        if number != _NEIGHBOUR:
            super()._add_host(number)
            return
        netns, router = self.namespace(number), self._router(_OFFICE)
        run("ip", "netns", "add", netns)
        for command in (
            f"-n {router} link add port4 type veth peer name eth0 netns {netns}",
            f"-n {router} address add 192.168.2.1/24 dev port4",
            f"-n {router} link set port4 up",
            f"-n {netns} address add 192.168.2.10/24 dev eth0",
            f"-n {netns} link set eth0 up",
            f"-n {netns} link set lo up",
            f"-n {netns} route add default via 192.168.2.1",
        ):
            run("ip", *command.split())


class CallFailed(Exception):
    """The engine has raised an error."""


class Node:
    """An engine in a host's namespace."""

    def __init__(self, internet: Internet, number: int, directory: Path) -> None:
        self.internet, self.number, self.name = internet, number, _NAMES[number]
        self.root = directory / self.name
        self.root.mkdir()
        self.address = f"251.0.0.{number + 1}"
        self.slot = number + 1 if number < _OFFICE else 0
        hosts = internet.address(0), internet.address(1), *["192.168.1.10"] * 2, "192.168.2.10"
        self.endpoint = f"{hosts[number]}:51820"
        self._netns = Path("/run/netns", internet.namespace(number))
        self._process = None

    def start(self) -> None:
        module = "tests.integration.cluster.wireguard_engine"
        with (self.root / "log").open("a") as log:
            self._process = subprocess.Popen(
                ["nsenter", f"--net={self._netns}", sys.executable, "-m", module, self.root],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self.call("mtu")

    def kill(self) -> None:
        """Kill the engine alone."""
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def crash(self) -> None:
        """Kill the engine and WireGuard, whose kernel module would work without any process."""
        interface = self.call("interface")
        self.internet.kill_processes(self.number)
        self.kill()
        run("ip", "-n", self._netns.name, "link", "delete", interface, check=False)

    def call(self, *request):
        print(msgspec.json.encode(request).decode(), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, (self.root / "log").read_text()
        answer = json.loads(line)
        if "error" in answer:
            raise CallFailed(answer["error"])
        return answer["result"]

    def run(self, *command: str) -> str:
        return run("ip", "netns", "exec", self._netns.name, *command)

    def open_socket(self, kind=socket.SOCK_DGRAM) -> socket.socket:
        opened = in_namespace(self._netns, lambda: socket.socket(type=kind))
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.settimeout(20 * TIMEOUT_SCALE)
        return opened

    def describe(self) -> WireGuardPeer:
        current, next_key = self.call("load_keys")
        return WireGuardPeer(
            NodeID=self.name,
            Address=self.address,
            PublicKey=current,
            NextPublicKey=next_key,
            Endpoints=(self.endpoint,),
            RelaySlot=self.slot,
        )

    def apply(self, peers) -> None:
        others = tuple(peer for peer in peers if peer.NodeID != self.name)
        self.call("apply", WireGuardConfig(Address=self.address, RelaySlot=self.slot, Peers=others))

    def read_route(self, peer: Node) -> str:
        """Return "direct", "unreachable", or the name of the relay."""
        status = next(s for s in self.call("list_peers") if s["NodeID"] == peer.name)
        return status["RelayID"] or status["Route"]

    def list_wireguard_go(self) -> list[int]:
        pids = self.internet.processes(self.number)
        return [pid for pid in pids if b"wireguard-go" in read_cmdline(pid)]


def configure(nodes) -> None:
    """Tell the nodes about each other, as the leader would."""
    peers = [node.describe() for node in nodes]
    for node in nodes:
        node.apply(peers)


def is_delivered(sender: Node, receiver: Node, port=_VXLAN_PORT, size=100, address="") -> bool:
    """Send a datagram with the capture's marker, and return whether it arrives soon."""
    payload = MARKER.encode().ljust(size)
    with sender.open_socket() as client, receiver.open_socket() as server, suppress(OSError):
        server.bind(("", port))
        server.settimeout(0.3 * TIMEOUT_SCALE)
        client.sendto(payload, (address or receiver.address, port))
        return server.recv(size + 1) == payload
    return False


def wait_for_traffic(a: Node, b: Node, size=100) -> None:
    wait_until(
        lambda: is_delivered(a, b, size=size) and is_delivered(b, a, size=size),
        f"traffic between {a.name} and {b.name}",
    )


def transfer(sender: Node, receiver: Node, size=1 << 19) -> bool:
    """Send data to the receiver's port for peers, and return whether it arrived unchanged."""
    data = secrets.token_bytes(size)
    with (
        receiver.open_socket(socket.SOCK_STREAM) as server,
        sender.open_socket(socket.SOCK_STREAM) as client,
        ThreadPoolExecutor(1) as pool,
    ):
        server.bind((receiver.address, _PEER_PORT))
        server.listen()
        client.connect((receiver.address, _PEER_PORT))
        sending = pool.submit(client.sendall, data)
        with server.accept()[0] as connection, connection.makefile("rb") as stream:
            connection.settimeout(client.gettimeout())
            received = stream.read(size)
        sending.result()
    return received == data


@contextmanager
def start_nodes(directory: Path) -> Iterator[list[Node]]:
    """Yield two relays and three nodes behind NAT, without a WireGuard configuration."""
    internet = _InternetWithNeighbour(secrets.token_hex(3), len(_NAMES), sites=_SITES)
    nodes = [Node(internet, number, directory) for number in range(len(_NAMES))]
    try:
        internet.build()
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(Node.start, nodes))
        yield nodes
        for node in nodes:
            node.call("remove")
    finally:
        for node in nodes:
            node.kill()
        internet.destroy()
