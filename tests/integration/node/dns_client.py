"""A DNS client that queries from inside a network namespace, and a fake upstream server."""

from __future__ import annotations

import secrets
import socket
import socketserver
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from engine.networks.adapters.netns import enter_network
from engine.networks.core.dns_message import A, pack_answer, parse_query

RESOLVER = "127.0.0.11", 53


def build_query(name: str, kind: int = A) -> bytes:
    """Return a DNS query packet."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    head = struct.pack("!6H", 4711, 0x0100, 1, 0, 0, 0)
    return head + labels + b"\0" + struct.pack("!HH", kind, 1)


def query_resolver(
    namespace: str, *packets: bytes, tcp: bool = False, pipelined: bool = False
) -> list[bytes]:
    """Send packets to a namespace's resolver, and return the responses (b"" on a timeout).

    With `pipelined`, all packets are sent first, and the responses are in order of arrival.
    """
    answers: list[bytes] = []

    def work() -> None:
        enter_network(Path(namespace))
        kind = socket.SOCK_STREAM if tcp else socket.SOCK_DGRAM
        with socket.socket(socket.AF_INET, kind) as client:
            client.settimeout(5)
            client.connect(RESOLVER)
            for packet in packets:
                client.sendall(len(packet).to_bytes(2) + packet if tcp else packet)
                if not pipelined:
                    answers.append(_receive(client, tcp=tcp))
            if pipelined:
                answers.extend(_receive(client, tcp=tcp) for _ in packets)

    thread = threading.Thread(target=work)
    thread.start()
    thread.join(30)
    return answers


def resolve_addresses(namespace: str, name: str) -> list[str]:
    """Resolve a name in a namespace, and return its IPv4 addresses in response order."""
    (reply,) = query_resolver(namespace, build_query(name))
    count = struct.unpack_from("!H", reply, 6)[0]
    # An A record has 16 bytes, and ends with the address.
    ends = (len(reply) - 16 * (count - 1 - number) for number in range(count))
    return [socket.inet_ntoa(reply[end - 4 : end]) for end in ends]


def send_to_resolver(namespace: str, *packets: bytes) -> None:
    """Send packets to a namespace's resolver without waiting for responses."""

    def work() -> None:
        enter_network(Path(namespace))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            for packet in packets:
                client.sendto(packet, RESOLVER)

    thread = threading.Thread(target=work)
    thread.start()
    thread.join(30)


def _receive(client: socket.socket, *, tcp: bool) -> bytes:
    with suppress(OSError):
        if not tcp:
            return client.recv(65535)
        length = int.from_bytes(client.recv(2, socket.MSG_WAITALL))
        return client.recv(length, socket.MSG_WAITALL)
    return b""


class _UpstreamServer:
    def __init__(self, address: str) -> None:
        self.address = address
        self.queries: list[str] = []

    def reply(self, packet: bytes, *, tcp: bool) -> bytes:
        """Answer with 192.0.2.1, or for "big…" names with more records than fit in UDP."""
        query = parse_query(packet)
        assert query is not None
        self.queries.append(query.name)
        count = 60 if query.name.startswith("big") else 1
        addresses = [f"192.0.2.{number}" for number in range(1, count + 1)]
        return pack_answer(query, addresses, limit=65535 if tcp else 512)


def unused_address() -> str:
    """Return a random loopback address that has no DNS server."""
    return f"127.53.{secrets.randbelow(250) + 1}.{secrets.randbelow(250) + 1}"


@contextmanager
def run_upstream_server() -> Iterator[_UpstreamServer]:
    """Run a DNS server on port 53 of a host loopback address, over UDP and TCP."""
    address = unused_address()
    state = _UpstreamServer(address)

    class Datagram(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            packet, server = self.request
            server.sendto(state.reply(packet, tcp=False), self.client_address)

    class Stream(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            length = int.from_bytes(self.rfile.read(2))
            reply = state.reply(self.rfile.read(length), tcp=True)
            self.wfile.write(len(reply).to_bytes(2) + reply)

    servers = (
        socketserver.ThreadingUDPServer((address, 53), Datagram),
        socketserver.ThreadingTCPServer((address, 53), Stream),
    )
    threads = [threading.Thread(target=server.serve_forever, args=(0.02,)) for server in servers]
    for thread in threads:
        thread.start()
    try:
        yield state
    finally:
        for server, thread in zip(servers, threads, strict=True):
            server.shutdown()
            thread.join()
            server.server_close()
