"""Decide which files a backup may take from its parent snapshot without reading them."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from msgspec import Struct

MIN_TRUSTED_BYTES: Final = 128 << 20
"""Reading less than this takes no longer than another run of restic."""

_MAX_PATTERN_BYTES: Final = 32 << 10
_SPECIAL_BYTES: Final = re.compile(rb"[^\w./-]+")


class Parent(Struct, frozen=True):
    """A snapshot of this node. A file that last changed between its times may be outdated there."""

    snapshot_id: str
    size_bytes: int
    settled_before_s: int
    ended_ns: int


class Basis(NamedTuple):
    """A backup's parent, or "" to read all files, and patterns of the files to read anyway."""

    parent_id: str = ""
    unsettled: tuple[str, ...] = ()


def build_find_command(parent: Parent) -> list[str]:
    """Return the command that lists a parent's unsettled files. restic notices later changes."""
    first = f"@{parent.settled_before_s - 1}.999999999"
    last = f"@{parent.ended_ns // 10**9}.{parent.ended_ns % 10**9:09}"
    return [
        *("find", ".", "-ignore_readdir_race", "-type", "f"),
        *("-newerct", first, "!", "-newerct", last, "-printf", r"%s %P\0"),
    ]


def choose_basis(parent: Parent, listing: bytes) -> Basis:
    """Return a backup's basis, given the output of `build_find_command`."""
    records = [record.partition(b" ") for record in listing.split(b"\0")[:-1]]
    if records and parent.size_bytes - sum(int(size) for size, _, _ in records) < MIN_TRUSTED_BYTES:
        return Basis()
    # A pattern that matches more files than it must costs only time.
    patterns = {_SPECIAL_BYTES.sub(b"*", path).decode() for _, _, path in records}
    while sum(map(len, patterns)) > _MAX_PATTERN_BYTES:
        if not (depth := max(pattern.count("/") for pattern in patterns)):
            return Basis()
        patterns = {"/".join(pattern.split("/")[:depth]) for pattern in patterns}
    return Basis(parent.snapshot_id, tuple(sorted(patterns)))
