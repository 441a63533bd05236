"""The userland proxy that forwards TCP and UDP between IPv4 and IPv6."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from engine.networks.adapters.host_ports import BoundPorts
from engine.networks.core.bindings import PortInUse
from engine.networks.core.firewall import PortMapping
from tests.support.waiting import wait_until

_TIMEOUT_S = 20.0
_LARGE_BYTES = 30 << 20


@pytest_asyncio.fixture
async def ports() -> AsyncIterator[BoundPorts]:
    """Yield the port reservations, and release them afterwards."""
    bound_ports = BoundPorts()
    yield bound_ports
    bound_ports.close()


@pytest.fixture
def server() -> Iterator[socket.socket]:
    """Yield a listening socket that stands in for the container's."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(_TIMEOUT_S)
        yield listener


def publish(ports: BoundPorts, target: socket.socket, protocol: str = "tcp") -> PortMapping:
    """Publish a socket's port number on ::1, forwarded to that socket."""
    address, port = target.getsockname()
    published = PortMapping(protocol, "::1", port, address, port)
    ports.reserve(protocol, "::1", port)
    ports.forward(published)
    return published


def connect(published: PortMapping) -> socket.socket:
    """Connect to a published port."""
    return socket.create_connection((published.host_ip, published.host_port), _TIMEOUT_S)


async def in_thread(work: Callable[..., Any], *arguments: object) -> Any:
    """Run blocking socket calls in a thread: the event loop must start the forwarder."""
    return await asyncio.to_thread(work, *arguments)


def count_received(source: socket.socket) -> int:
    """Read to the end, and return the number of bytes."""
    return sum(len(part) for part in iter(lambda: source.recv(1 << 20), b""))


def forwarder_pids() -> list[int]:
    """Return the process ids of the forwarders that this process has started and that still run."""
    children = [
        child
        for task in Path("/proc/self/task").iterdir()
        for child in (task / "children").read_text().split()
    ]
    commands = {}
    for child in children:
        with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
            commands[int(child)] = Path(f"/proc/{child}/cmdline").read_text()
    return [child for child, command in commands.items() if "forwarding" in command]


async def test_half_closed_connection_receives_response(
    ports: BoundPorts, server: socket.socket
) -> None:
    """`nc` and old protocols mark the end of a request by a half-close."""
    published = publish(ports, server)

    def exchange() -> tuple[bytes, bytes]:
        with connect(published) as client, server.accept()[0] as container:
            client.sendall(b"question")
            client.shutdown(socket.SHUT_WR)
            request = b"".join(iter(lambda: container.recv(100), b""))
            container.sendall(b"answer")
            container.shutdown(socket.SHUT_WR)
            return request, b"".join(iter(lambda: client.recv(100), b""))

    assert await in_thread(exchange) == (b"question", b"answer")


async def test_slow_reader_applies_backpressure(ports: BoundPorts, server: socket.socket) -> None:
    """The forwarder keeps nothing in its memory, and nothing is lost."""
    published = publish(ports, server)

    def exchange() -> tuple[int, int]:
        with connect(published) as client, server.accept()[0] as container:
            client.settimeout(0)
            sent = 0
            try:
                while sent < _LARGE_BYTES:
                    sent += client.send(bytes(1 << 20))
            except BlockingIOError:
                pass
            client.settimeout(_TIMEOUT_S)
            client.shutdown(socket.SHUT_WR)
            return sent, count_received(container)

    sent, received = await in_thread(exchange)

    assert sent == received
    assert sent < _LARGE_BYTES


async def test_a_container_that_does_not_listen_resets(ports: BoundPorts) -> None:
    """Otherwise a client would take the accepted connection for a silent server."""
    with socket.create_server(("127.0.0.1", 0)) as closed_listener:
        address, port = closed_listener.getsockname()
    ports.reserve("tcp", "::1", port)
    published = PortMapping("tcp", "::1", port, address, port)
    ports.forward(published)

    def exchange() -> None:
        with connect(published) as client:
            client.recv(1)

    with pytest.raises(ConnectionResetError):
        await in_thread(exchange)


async def test_ipv4_port_forwards_to_ipv6(ports: BoundPorts) -> None:
    """Containers on networks without IPv4 need this."""
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as container:
        port = container.getsockname()[1]
        ports.reserve("tcp", "127.0.0.1", port)
        published = PortMapping("tcp", "127.0.0.1", port, "::1", port)
        ports.forward(published)

        def greet() -> bytes:
            with connect(published) as client, container.accept()[0] as accepted:
                accepted.sendall(b"hello")
                return client.recv(100)

        assert await in_thread(greet) == b"hello"


async def test_udp_replies_reach_their_clients(ports: BoundPorts) -> None:
    """Two concurrent clients each get their own replies."""
    with socket.socket(type=socket.SOCK_DGRAM) as container:
        container.bind(("127.0.0.1", 0))
        container.settimeout(_TIMEOUT_S)
        published = publish(ports, container, "udp")

        def exchange() -> list[bytes]:
            clients = [socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for _ in range(2)]
            for number, client in enumerate(clients):
                client.settimeout(_TIMEOUT_S)
                client.connect((published.host_ip, published.host_port))
                client.send(b"%d" % number)
            for _ in clients:
                text, sender = container.recvfrom(100)
                container.sendto(b"to " + text, sender)
            replies = [client.recv(100) for client in clients]
            for client in clients:
                client.close()
            return replies

        assert await in_thread(exchange) == [b"to 0", b"to 1"]


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_released_port_is_free_immediately(ports: BoundPorts, protocol: str) -> None:
    """Another container can take the port before the forwarder has closed it."""
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    with socket.socket(type=kind) as container:
        container.bind(("127.0.0.1", 0))
        published = publish(ports, container, protocol)
        with socket.socket(socket.AF_INET6, kind) as client:
            client.connect((published.host_ip, published.host_port))
            client.send(b"x")
            await in_thread(wait_until, lambda: bool(forwarder_pids()), "the forwarder")

            for _ in range(20):
                ports.release(protocol, published.host_ip, published.host_port)
                ports.reserve(protocol, published.host_ip, published.host_port)
                ports.forward(published)


async def test_released_port_resets_its_connections(
    ports: BoundPorts, server: socket.socket
) -> None:
    """The container has been removed, or has changed networks."""
    published = publish(ports, server)

    def open_pair() -> tuple[socket.socket, socket.socket]:
        return connect(published), server.accept()[0]

    client, container = await in_thread(open_pair)
    with client, container:
        ports.release("tcp", published.host_ip, published.host_port)

        with pytest.raises(ConnectionResetError):
            await in_thread(client.recv, 1)


async def test_connections_and_port_survive_daemon_restart(
    server: socket.socket,
) -> None:
    """With live-restore, a restart drops no connection."""
    first, second = BoundPorts(), BoundPorts()
    published = publish(first, server)

    def open_pair() -> tuple[socket.socket, socket.socket]:
        return connect(published), server.accept()[0]

    client, container = await in_thread(open_pair)
    with client, container:
        first.close()
        publish(second, server)

        await in_thread(client.sendall, b"still there")
        assert await in_thread(container.recv, 100) == b"still there"
        later, container_later = await in_thread(open_pair)
        later.close()
        container_later.close()
    second.close()


async def test_killed_forwarder_is_restarted(ports: BoundPorts, server: socket.socket) -> None:
    """The daemon holds the socket, and restarts the forwarder for the next client."""
    published = publish(ports, server)

    def greet() -> bytes:
        with connect(published) as client, server.accept()[0] as container:
            container.sendall(b"hello")
            return client.recv(100)

    before = await in_thread(greet)
    (process,) = forwarder_pids()
    os.kill(process, signal.SIGKILL)

    assert [before, await in_thread(greet)] == [b"hello", b"hello"]


async def test_port_bound_by_another_process_is_refused(ports: BoundPorts) -> None:
    """The other socket's SO_REUSEADDR makes no difference."""
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind(("::1", 0))

        with pytest.raises(PortInUse):
            ports.reserve("udp", "::1", other.getsockname()[1])
