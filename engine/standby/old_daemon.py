"""Start a standby for a running daemon of release 0.3.0 or earlier, which has none.

The holder gets copies of that daemon's resolver sockets, so the containers notice no change. The
next daemon adopts this holder as it would adopt that of its predecessor.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import socket
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import msgspec
from sqlalchemy import Connection, select

from engine.adapters.database import RECORDS
from engine.adapters.own_thread import run_in_new_thread
from engine.networks.core.dns import ADDRESS, DnsEntry
from engine.networks.dns_names import build_dns_entries, build_dns_view
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.settings import Settings
from engine.standby import link, messages, old_names
from engine.standby.snapshot import ResolverSnapshot, StandbySnapshot, write_snapshot
from engine.standby.standby import SOCKET, build_server_command
from skep.process import linux
from skep.process.sqlite import open_database

T = TypeVar("T")

_SIOCGSKNS: Final = 0x894C  # returns a descriptor of a socket's network namespace


async def start_standby(
    pid: int, settings: Settings, database: Path, aliases: Mapping[str, Iterable[str]]
) -> int:
    """Start the holder with the sockets and names of a daemon; return the number of resolvers.

    database:  the absolute path of engine.db.
    aliases:   the names of services, by network id.
    Errors:    OSError, SQLAlchemyError, MsgspecError.
    """
    exec_root = settings.exec_root.absolute()
    with open_database(database, "ro") as connection:
        networks = {record.id: record for record in _load(connection, "network", NetworkRecord)}
        sandboxes = {
            f"{exec_root}/netns/{record.container_id}": record
            for record in _load(connection, "endpoint", SandboxRecord)
        }
    with ExitStack() as stack:
        by_inode = _copy_resolver_sockets(pid, stack)
        held = {
            path: (pair[socket.SOCK_DGRAM], pair[socket.SOCK_STREAM])
            for path in sandboxes
            if len(pair := by_inode.get(messages.read_inode(path), {})) == 2
        }
        if held:
            resolvers = {
                path: ResolverSnapshot(build_dns_view(record, networks), tuple(record.nameservers))
                for path, record in sandboxes.items()
                if path in held
            }
            entries = {
                sandbox.container_id: build_dns_entries(sandbox) for sandbox in sandboxes.values()
            }
            entries |= await _fetch_overlay_entries(resolvers, networks, aliases)
            snapshot = StandbySnapshot(resolvers=resolvers, entries=entries)
            await _start_holder(exec_root / SOCKET, settings.monitor_cgroup, snapshot, held)
    return len(held)


def _load(connection: Connection, kind: str, record_type: type[T]) -> list[T]:
    documents = connection.scalars(select(RECORDS.c.document).where(RECORDS.c.kind == kind))
    return [msgspec.json.decode(document, type=record_type) for document in documents]


def _copy_resolver_sockets(pid: int, stack: ExitStack) -> dict[str, dict[int, int]]:
    """Return descriptors of a process's resolver sockets, by namespace inode and socket type."""
    pidfd = linux.pidfd_open(pid)
    stack.callback(os.close, pidfd)
    by_inode: dict[str, dict[int, int]] = {}
    for path in Path(f"/proc/{pid}/fd").iterdir():
        try:
            if not os.readlink(path).startswith("socket:"):
                continue
            descriptor = linux.pidfd_getfd(pidfd, int(path.name))
            sock = socket.socket(fileno=descriptor)
        except PermissionError:
            raise
        except OSError:
            continue  # the daemon has closed it meanwhile
        if not _is_resolver(sock):
            sock.close()
            continue
        stack.enter_context(sock)
        namespace = fcntl.ioctl(sock, _SIOCGSKNS)
        by_inode.setdefault(str(os.fstat(namespace).st_ino), {})[sock.type] = descriptor
        os.close(namespace)
    return by_inode


def _is_resolver(sock: socket.socket) -> bool:
    if sock.family != socket.AF_INET or sock.getsockname()[0] != ADDRESS:
        return False
    is_listening = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    return sock.type == socket.SOCK_DGRAM or bool(is_listening)


async def _fetch_overlay_entries(
    resolvers: Mapping[str, ResolverSnapshot],
    networks: Mapping[str, NetworkRecord],
    aliases: Mapping[str, Iterable[str]],
) -> dict[str, dict[str, DnsEntry]]:
    """Ask one resolver on each overlay network for that network's names."""
    paths = {
        network_id: Path(path)
        for path, resolver in resolvers.items()
        for network_id, _ in resolver.view.networks
        if networks[network_id].overlay is not None
    }
    entries: dict[str, dict[str, DnsEntry]] = {}
    for network_id, path in paths.items():
        entries |= await run_in_new_thread(
            partial(
                old_names.fetch_entries, path, networks[network_id], aliases.get(network_id, ())
            )
        )
    return entries


async def _start_holder(
    path: Path, cgroup: str, snapshot: StandbySnapshot, held: Mapping[str, Sequence[int]]
) -> None:
    with (
        await asyncio.to_thread(link.start_holder, path, cgroup) as connection,
        open(write_snapshot(snapshot), "rb") as file,  # noqa: ASYNC230 - a file in memory
    ):
        await link.send_message(connection, [messages.SNAPSHOT], (file.fileno(),))
        for namespace, descriptors in held.items():
            fields = [messages.HOLD, namespace, messages.read_inode(namespace)]
            await link.send_message(connection, fields, tuple(descriptors))
        await link.send_message(connection, [messages.COMMAND, *build_server_command()])
