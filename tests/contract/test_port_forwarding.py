"""Ports of one family that lead to addresses of another: what connections and datagrams feel."""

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

from engine.adapters.network.host_ports import BoundPorts
from engine.core.networks.bindings import PortInUse
from engine.core.networks.firewall import Publication
from tests.integration.node.node import wait_until

_LIMIT_S = 20.0
_BIG = 30 << 20


@pytest_asyncio.fixture
async def ports() -> AsyncIterator[BoundPorts]:
    """Lend reservations, let go of in the end."""
    made = BoundPorts()
    yield made
    made.close()


@pytest.fixture
def server() -> Iterator[socket.socket]:
    """Lend a listening socket that stands for the container's."""
    with socket.create_server(("127.0.0.1", 0)) as made:
        made.settimeout(_LIMIT_S)
        yield made


def led(ports: BoundPorts, target: socket.socket, protocol: str = "tcp") -> Publication:
    """Publish a port on ::1 that leads to a socket; its number is that socket's."""
    address, port = target.getsockname()
    published = Publication(protocol, "::1", port, address, port)
    ports.reserve(protocol, "::1", port)
    ports.forward(published)
    return published


def connected(published: Publication) -> socket.socket:
    """Connect to a published port."""
    return socket.create_connection((published.host_ip, published.host_port), _LIMIT_S)


async def blocking(work: Callable[..., Any], *arguments: object) -> Any:
    """Run what waits for a socket beside the event loop, which starts the forwarder."""
    return await asyncio.to_thread(work, *arguments)


def received(source: socket.socket) -> int:
    """Read to the end; return how much it was."""
    return sum(len(part) for part in iter(lambda: source.recv(1 << 20), b""))


def forwarders() -> list[int]:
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


async def test_a_half_closed_connection_still_brings_the_answer(
    ports: BoundPorts, server: socket.socket
) -> None:
    """As `nc` and old protocols use it: a request's end is the end of what the client sends."""
    published = led(ports, server)

    def converse() -> tuple[bytes, bytes]:
        with connected(published) as client, server.accept()[0] as inside:
            client.sendall(b"question")
            client.shutdown(socket.SHUT_WR)
            question = b"".join(iter(lambda: inside.recv(100), b""))
            inside.sendall(b"answer")
            inside.shutdown(socket.SHUT_WR)
            return question, b"".join(iter(lambda: client.recv(100), b""))

    assert (b"question", b"answer") == await blocking(converse)


async def test_a_reader_that_waits_makes_the_sender_wait(
    ports: BoundPorts, server: socket.socket
) -> None:
    """The forwarder keeps nothing in its memory, and nothing is lost."""
    published = led(ports, server)

    def converse() -> tuple[int, int]:
        with connected(published) as client, server.accept()[0] as inside:
            client.settimeout(0)
            sent = 0
            try:
                while sent < _BIG:
                    sent += client.send(bytes(1 << 20))
            except BlockingIOError:
                pass
            client.settimeout(_LIMIT_S)
            client.shutdown(socket.SHUT_WR)
            return sent, received(inside)

    sent, arrived = await blocking(converse)

    assert sent == arrived
    assert sent < _BIG


async def test_a_container_that_does_not_listen_resets(ports: BoundPorts) -> None:
    """A client must not take an accepted connection for a server that says nothing."""
    with socket.create_server(("127.0.0.1", 0)) as gone:
        address, port = gone.getsockname()
    ports.reserve("tcp", "::1", port)
    published = Publication("tcp", "::1", port, address, port)
    ports.forward(published)

    def converse() -> None:
        with connected(published) as client:
            client.recv(1)

    with pytest.raises(ConnectionResetError):
        await blocking(converse)


async def test_ports_of_ipv4_lead_to_ipv6(ports: BoundPorts) -> None:
    """For containers on networks without IPv4."""
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as inside:
        port = inside.getsockname()[1]
        ports.reserve("tcp", "127.0.0.1", port)
        published = Publication("tcp", "127.0.0.1", port, "::1", port)
        ports.forward(published)

        def greet() -> bytes:
            with connected(published) as client, inside.accept()[0] as answering:
                answering.sendall(b"hello")
                return client.recv(100)

        assert await blocking(greet) == b"hello"


async def test_datagrams_and_their_answers_find_their_way(ports: BoundPorts) -> None:
    """Two clients at once, each with its own answers."""
    with socket.socket(type=socket.SOCK_DGRAM) as inside:
        inside.bind(("127.0.0.1", 0))
        inside.settimeout(_LIMIT_S)
        published = led(ports, inside, "udp")

        def converse() -> list[bytes]:
            clients = [socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for _ in range(2)]
            for number, client in enumerate(clients):
                client.settimeout(_LIMIT_S)
                client.connect((published.host_ip, published.host_port))
                client.send(b"%d" % number)
            for _ in clients:
                text, sender = inside.recvfrom(100)
                inside.sendto(b"to " + text, sender)
            answers = [client.recv(100) for client in clients]
            for client in clients:
                client.close()
            return answers

        assert [b"to 0", b"to 1"] == await blocking(converse)


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_a_released_port_is_free_at_once(ports: BoundPorts, protocol: str) -> None:
    """Another container gets it, although the process that had it may not have heard yet."""
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    with socket.socket(type=kind) as inside:
        inside.bind(("127.0.0.1", 0))
        published = led(ports, inside, protocol)
        with socket.socket(socket.AF_INET6, kind) as client:
            client.connect((published.host_ip, published.host_port))
            client.send(b"x")
            await blocking(wait_until, lambda: bool(forwarders()), "the forwarder")

            for _ in range(20):
                ports.release(protocol, published.host_ip, published.host_port)
                ports.reserve(protocol, published.host_ip, published.host_port)
                ports.forward(published)


async def test_a_released_port_cuts_its_connections(
    ports: BoundPorts, server: socket.socket
) -> None:
    """The container is gone, or on other networks."""
    published = led(ports, server)

    def begin() -> tuple[socket.socket, socket.socket]:
        return connected(published), server.accept()[0]

    client, inside = await blocking(begin)
    with client, inside:
        ports.release("tcp", published.host_ip, published.host_port)

        with pytest.raises(ConnectionResetError):
            await blocking(client.recv, 1)


async def test_connections_outlive_the_daemon_and_the_next_one_has_the_port(
    server: socket.socket,
) -> None:
    """With live-restore a restart cuts nothing."""
    first, second = BoundPorts(), BoundPorts()
    published = led(first, server)

    def begin() -> tuple[socket.socket, socket.socket]:
        return connected(published), server.accept()[0]

    client, inside = await blocking(begin)
    with client, inside:
        first.close()
        led(second, server)

        await blocking(client.sendall, b"still there")
        assert await blocking(inside.recv, 100) == b"still there"
        later, inside_later = await blocking(begin)
        later.close()
        inside_later.close()
    second.close()


async def test_a_forwarder_that_was_killed_comes_back(
    ports: BoundPorts, server: socket.socket
) -> None:
    """With the next client; until then its socket waits in the daemon."""
    published = led(ports, server)

    def greet() -> bytes:
        with connected(published) as client, server.accept()[0] as inside:
            inside.sendall(b"hello")
            return client.recv(100)

    before = await blocking(greet)
    (process,) = forwarders()
    os.kill(process, signal.SIGKILL)

    assert [b"hello", b"hello"] == [before, await blocking(greet)]


async def test_another_programs_port_is_refused(ports: BoundPorts) -> None:
    """Also by a socket that would share it."""
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind(("::1", 0))

        with pytest.raises(PortInUse):
            ports.reserve("udp", "::1", other.getsockname()[1])
