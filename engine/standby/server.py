"""The standby server, which serves DNS and watches the gateway while the daemon is down.

It answers DNS queries from the daemon's last snapshot, and forwards queries for external names
upstream. It also aborts the HTTP gateway's connections to unresponsive nodes.

A query is usually waiting when the server starts, so it imports no more than DNS needs.
"""

from __future__ import annotations

import asyncio
import socket
import sys
import traceback
from collections.abc import Awaitable, Callable, Sequence
from itertools import count
from pathlib import Path

from engine.networks.adapters.dns_server import DnsServers
from engine.networks.core.dns import AnswerCache, DnsDirectory, Forward
from engine.standby.snapshot import ResolverSnapshot, read_snapshot
from skep.process.clock import Clock, SystemClock
from skep.process.tasks import cancel

_DRAIN_TIMEOUT_S = 5.0


class _NoLog:
    def debug(self, event: str, **fields: object) -> None:
        """Drop the event: the next daemon takes all of the server's output for an error."""


def run(snapshot_descriptor: int, namespaces: Sequence[str]) -> None:
    """Serve until EOF on stdin."""
    asyncio.run(_serve(snapshot_descriptor, namespaces))


async def _serve(snapshot_descriptor: int, namespaces: Sequence[str]) -> None:
    snapshot, directory = read_snapshot(snapshot_descriptor), DnsDirectory()
    servers = DnsServers(_NoLog())
    for key, entries in snapshot.entries.items():
        directory.put(key, entries)
    watchers = []
    for namespace in namespaces:
        if namespace.startswith("/"):
            watcher = _watch_gateway(Path(snapshot.gateway_directory), Path(namespace))
            watchers.append(asyncio.create_task(watcher))
            continue
        udp, tcp, path = namespace.split(":", 2)
        if (resolver := snapshot.resolvers.get(path)) is not None:
            sockets = [socket.socket(fileno=int(descriptor)) for descriptor in (udp, tcp)]
            await _start_resolver(servers, path, sockets, directory, resolver)
    stdin_closed, loop = asyncio.Event(), asyncio.get_running_loop()
    loop.add_reader(sys.stdin, stdin_closed.set)
    await stdin_closed.wait()
    loop.remove_reader(sys.stdin)
    await cancel(*watchers)
    await servers.drain(_DRAIN_TIMEOUT_S)


async def _start_resolver(
    servers: DnsServers,
    path: str,
    sockets: Sequence[socket.socket],
    directory: DnsDirectory,
    resolver: ResolverSnapshot,
) -> None:
    rotation, cache = count(), AnswerCache()

    def handle_query(packet: bytes, over_tcp: bool) -> bytes | Forward | None:
        return cache.answer(packet, directory, resolver.view, next(rotation), over_tcp=over_tcp)

    await servers.serve(path, sockets, handle_query, lambda: resolver.upstreams)


async def _watch_gateway(directory: Path, namespace: Path) -> None:
    try:
        watch = await asyncio.to_thread(_load_gateway_watch)
        await watch(directory, namespace, SystemClock())
    except Exception:  # keep serving DNS; the next daemon copies this output to its own log
        traceback.print_exc()


def _load_gateway_watch() -> Callable[[Path, Path, Clock], Awaitable[None]]:
    """Import the gateway's code. With structlog, it takes as long as the rest of the start."""
    from engine.gateway.haproxy import dead_connections  # noqa: PLC0415
    from skep.process.logs import configure_logging  # noqa: PLC0415

    configure_logging("error", "text")
    return dead_connections.watch_without_daemon
