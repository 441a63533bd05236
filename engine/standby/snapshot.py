"""The DNS state that the standby server serves, as MessagePack in an in-memory file."""

from __future__ import annotations

import os

import msgspec
from msgspec import Struct

from engine.core.networks.dns import DnsEntry, DnsView
from skep.process import linux


class ResolverSnapshot(Struct, frozen=True):
    """The names that a container may resolve, and the servers for all other names."""

    view: DnsView
    upstreams: tuple[str, ...] = ()


class StandbySnapshot(Struct, frozen=True, kw_only=True):
    """Daemons and servers of different releases read it, so fields may only be added.

    resolvers:  by the path of the network namespace.
    entries:    the content of the `DnsDirectory`.
    """

    resolvers: dict[str, ResolverSnapshot] = {}
    entries: dict[str, dict[str, DnsEntry]] = {}
    gateway_directory: str = ""


def write_snapshot(snapshot: StandbySnapshot) -> int:
    """Return the descriptor of a new file, which needs no disk space. Errors: OSError."""
    with open(linux.memfd_create("snapshot"), "wb") as file:
        file.write(msgspec.msgpack.encode(snapshot))
        return os.dup(file.fileno())


def read_snapshot(descriptor: int) -> StandbySnapshot:
    """Read a file that other processes have open too. Errors: OSError, MsgspecError."""
    content = os.pread(descriptor, os.fstat(descriptor).st_size, 0)
    return msgspec.msgpack.decode(content, type=StandbySnapshot)
