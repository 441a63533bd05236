"""Overlay network nodes: one networking environment per namespace, on a simulated LAN."""

from __future__ import annotations

import asyncio
import secrets
import shutil
import socket
import tempfile
import threading
from collections.abc import Callable, Coroutine, Iterator, Mapping
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, TypeVar

from msgspec import UNSET

from engine.networks.adapters.netns import enter_network
from engine.networks.close_sandbox import close_sandbox
from engine.networks.env import NetworksEnv
from engine.networks.open_sandbox import open_sandbox
from engine.networks.record import NetworkRecord
from engine.networks.restore import restore
from engine.networks.sandbox import SandboxRequest
from engine.overlay.env import OverlayEnv
from engine.overlay.networks import put_overlay, set_members, set_services
from engine.settings import Settings
from skep.api.addresses import first_address
from skep.api.types.networking.overlay import Member, OverlayService
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from tests.fakes.overlay import overlay_network
from tests.fakes.records import FakeRecords
from tests.integration.cluster.lan import Lan, run
from tests.integration.node.network_harness import NetworkHarness, new_env
from tests.support.waiting import TIMEOUT_SCALE

T = TypeVar("T")

_IP_MTU_DISCOVER, _PMTUDISC_DO = 10, 2

NET = "net1aaaaaaaaaaaaaaaaaaaaa"


class OverlayNode:
    """A node whose event loop runs in a thread inside namespace `number` of the LAN."""

    def __init__(self, lan: Lan, number: int) -> None:
        self.address = lan.address(number)
        self.address6 = lan.address6(number)
        self.netns_path = Path("/run/netns", lan.namespace(number))
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()
        self._root = Path(tempfile.mkdtemp(prefix="d-overlay-"))
        self.harness: NetworkHarness = self.run(self._create_harness())

    @property
    def env(self) -> NetworksEnv:
        """The networks of the node."""
        return self.harness.env

    @property
    def overlay(self) -> OverlayEnv:
        """The overlay networks of the node."""
        return self.harness.overlay

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the node."""
        future: Future[T] = asyncio.run_coroutine_threadsafe(work, self._loop)
        return future.result(60 * TIMEOUT_SCALE)

    def put_network(self, **changes: Any) -> None:
        """Send the network's definition to the node."""
        self.run(put_overlay(self.overlay, network(self.address, **changes)))

    def start(self, name: str, *addresses: str, net: str = NET) -> None:
        """Open a container's sandbox with these addresses."""
        self.overlay.state.preallocated_ids.add(name)
        self.run(open_sandbox(self.env, _request(name, addresses, net)))

    def stop(self, name: str) -> None:
        """Close a container's sandbox."""
        self.run(close_sandbox(self.env, name))

    def set_members(
        self, changes: Mapping[str, Member | None], *, net: str = NET, replace_all: bool = False
    ) -> None:
        """Send changes of the network's members to the node."""
        self.run(set_members(self.overlay, net, changes, replace_all=replace_all))

    def set_services(
        self,
        changes: Mapping[str, OverlayService | None],
        *,
        net: str = NET,
        replace_all: bool = False,
    ) -> None:
        """Send changes of the network's services to the node."""
        self.run(set_services(self.overlay, net, changes, replace_all=replace_all))

    def restart(self, running: list[str]) -> None:
        """Simulate a daemon crash and restart."""
        self.run(self.harness.restart(running))

    def reboot(self) -> None:
        """Simulate a host reboot, which leaves the namespace files but not the namespaces."""
        for file in self.run(self._close_namespaces()):
            Path(file).touch()
        self.restart([])

    def inside(self, name: str, work: Callable[[], T]) -> T:
        """Call `work` in a container's network namespace."""
        return in_namespace(Path(self.env.links.namespace_path(name)), work)

    def run_in_overlay(self, *command: str, net: str = NET) -> str:
        """Run a command in the namespace of the overlay network."""
        return run("nsenter", f"--net={self.overlay.namespaces.path(net)}", *command)

    def run_on_host(self, *command: str, check: bool = True) -> str:
        """Run a command in the node's host network namespace."""
        return run("nsenter", f"--net={self.netns_path}", *command, check=check)

    def destroy(self) -> None:
        """Remove the node's resources and stop its thread."""
        try:
            self.run(self._destroy())
        finally:
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join(10)
            shutil.rmtree(self._root, ignore_errors=True)

    async def _create_harness(self) -> NetworkHarness:
        settings = Settings(firewall_table="skep", exec_root=self._root)
        records = FakeRecords()
        env = new_env(settings, records, self._root)
        await restore(env.networks, [])
        return NetworkHarness(self._root, settings, records, env)

    async def _close_namespaces(self) -> list[str]:
        links, namespaces = self.env.links, self.overlay.namespaces
        sandboxes, keys = await links.list_namespaces(), await namespaces.keys()
        for sandbox in sandboxes:
            await links.close_namespace(sandbox, [])
        for key in keys:
            await namespaces.close(key)
        return [*map(links.namespace_path, sandboxes), *map(namespaces.path, keys)]

    async def _destroy(self) -> None:
        for sandbox in self.env.store.all_sandboxes():
            await close_sandbox(self.env, sandbox.container_id)
        for key in await self.overlay.namespaces.keys():
            await self.overlay.namespaces.close(key)
        await self.harness.destroy()

    def _run(self) -> None:
        enter_network(self.netns_path)
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()


@contextmanager
def overlay_nodes(count: int) -> Iterator[list[OverlayNode]]:
    """Yield nodes on a private LAN, and destroy them afterwards."""
    lan = Lan(secrets.token_hex(3), count)
    with ExitStack() as stack:
        stack.callback(lan.destroy)
        lan.build()
        nodes = []
        for number in range(count):
            node = OverlayNode(lan, number)
            stack.callback(node.destroy)
            nodes.append(node)
        yield nodes


@contextmanager
def two_nodes() -> Iterator[list[OverlayNode]]:
    """Yield two nodes on the network, with container a on the first and b on the second."""
    with overlay_nodes(2) as nodes:
        for node in nodes:
            node.put_network()
        nodes[0].start("a", "10.0.7.2")
        nodes[1].start("b", "10.0.7.3")
        yield nodes


def network(
    address: str,
    net: str = NET,
    *subnets: tuple[str, int],
    name: str = "web_net",
    internal: bool = True,
    is_ingress: bool = False,
    options: Mapping[str, str] | None = None,
    mtu: int = 1450,
) -> NetworkRecord:
    """Return the network record that a node receives. It is internal by default."""
    tunnels = subnets or (("10.0.7.0/24", 4097),)
    return overlay_network(
        net,
        name,
        *tunnels,
        gateways={subnet: first_address(subnet) for subnet, _ in tunnels},
        address=address,
        mtu=mtu,
        internal=internal,
        is_ingress=is_ingress,
        options=dict(options or {}),
    )


def exchange_members(first: OverlayNode, second: OverlayNode) -> None:
    """Register containers a and b as members on both nodes."""
    first.set_members({"a": member(None, "a", "10.0.7.2"), "b": member(second, "b", "10.0.7.3")})
    second.set_members({"a": member(first, "a", "10.0.7.2"), "b": member(None, "b", "10.0.7.3")})


def member(node: OverlayNode | None, name: str, *addresses: str) -> Member:
    """Return a member on `node`. None means the node that receives the member."""
    node_address = node.address if node is not None else ""
    return Member(
        id=name, names=(name,), addresses=addresses, node_id=node_address, node_address=node_address
    )


def in_namespace(path: Path, work: Callable[[], T]) -> T:
    """Call `work` in a new thread inside a network namespace."""
    future: Future[T] = Future()

    def enter() -> None:
        try:
            enter_network(path)
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=enter, daemon=True).start()
    return future.result(30 * TIMEOUT_SCALE)


@contextmanager
def serve_name(node: OverlayNode, name: str, port: int = 80) -> Iterator[None]:
    """Run a TCP server in a container that sends its name, and then echoes its input."""
    family = socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET
    listener = node.inside(name, lambda: _listener(family, port))

    def serve() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            threading.Thread(target=_reply_with_name, args=(connection, name), daemon=True).start()

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()
        thread.join(5)


def fetch_name(
    node: OverlayNode, name: str, address: str, port: int = 80, timeout_s: float = 3
) -> str:
    """Connect from a container, and return the server's name. Errors: OSError."""

    def work() -> str:
        with socket.create_connection((address, port), timeout_s) as connection:
            return connection.recv(100).decode()

    return node.inside(name, work)


@contextmanager
def receive_datagrams(
    node: OverlayNode, name: str, port: int = 7000
) -> Iterator[Callable[[float], bytes]]:
    """Yield a function that receives the next UDP datagram sent to a container."""

    def bind() -> socket.socket:
        bound = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        bound.bind(("", port))
        return bound

    with node.inside(name, bind) as bound:

        def receive(timeout_s: float) -> bytes:
            bound.settimeout(timeout_s * TIMEOUT_SCALE)
            return bound.recv(1 << 16)

        yield receive


def send_unfragmented(target: tuple[str, int], payload: bytes) -> None:
    """Send a UDP datagram with the Don't Fragment flag."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _PMTUDISC_DO)
        sender.sendto(payload, target)


def _listener(family: int, port: int) -> socket.socket:
    listener = socket.create_server(("::", port), family=family, dualstack_ipv6=True)
    listener.listen(64)
    return listener


def _reply_with_name(connection: socket.socket, name: str) -> None:
    with connection:
        try:
            connection.sendall(name.encode())
            while data := connection.recv(100):
                connection.sendall(name.encode() + b":" + data)
        except OSError:
            return


def _request(name: str, addresses: tuple[str, ...], net: str) -> SandboxRequest:
    ipam = EndpointIPAMConfig(
        IPv4Address=next((address for address in addresses if ":" not in address), UNSET),
        IPv6Address=next((address for address in addresses if ":" in address), UNSET),
    )
    return SandboxRequest(
        container_id=name,
        container_name=name,
        hostname=name,
        endpoints={net: EndpointSettings(IPAMConfig=ipam)},
    )
