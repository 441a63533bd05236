"""The standby server, which serves DNS and watches the gateway while the daemon is down.

It answers DNS queries from the daemon's last snapshot, and forwards queries for external names
upstream. It also aborts the HTTP gateway's connections to unresponsive nodes.

It does not import structlog, because a query is usually waiting when it starts.
"""

from __future__ import annotations

import asyncio
import socket
import sys
import traceback
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from engine.gateway.haproxy.dead_connections import watch_without_daemon
from engine.networks.adapters.dns_server import DnsServers
from engine.networks.core.dns import AnswerCache, DnsDirectory, Forward
from engine.standby.snapshot import ResolverSnapshot, read_snapshot
from skep.process.clock import SystemClock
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
        await watch_without_daemon(directory, namespace, SystemClock())
    except Exception:  # keep serving DNS; the next daemon copies the end of stderr to its own log
        sys.stderr.write(f"{traceback.format_exc()}standby.gateway_not_watched\n")
