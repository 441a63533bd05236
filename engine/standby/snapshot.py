"""The DNS state that the standby server serves, as MessagePack in an in-memory file."""

from __future__ import annotations

import os

import msgspec
from msgspec import Struct

from engine.networks.core.dns import DnsEntry, DnsView
from skep.process import linux


class ResolverSnapshot(Struct, frozen=True):
    """The names that a container may resolve, and the servers for all other names."""

    view: DnsView
    upstreams: tuple[str, ...] = ()


class StandbySnapshot(Struct, frozen=True, kw_only=True):
    """The DNS state for the standby server. Other releases read it, so only ever add fields.

    resolvers:  each sandbox's resolver, by network namespace path.
    entries:    the content of the `DnsDirectory`.
    """

    resolvers: dict[str, ResolverSnapshot] = {}
    entries: dict[str, dict[str, DnsEntry]] = {}
    gateway_directory: str = ""


def write_snapshot(snapshot: StandbySnapshot) -> int:
    """Write a snapshot to a new memfd, and return its descriptor. Errors: OSError."""
    with open(linux.memfd_create("snapshot"), "wb") as file:
        file.write(msgspec.msgpack.encode(snapshot))
        return os.dup(file.fileno())


def read_snapshot(descriptor: int) -> StandbySnapshot:
    """Read a snapshot without moving the shared file offset. Errors: OSError, MsgspecError."""
    content = os.pread(descriptor, os.fstat(descriptor).st_size, 0)
    return msgspec.msgpack.decode(content, type=StandbySnapshot)
