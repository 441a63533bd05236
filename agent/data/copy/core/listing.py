"""Parse and compare listings of a volume's files, which GNU find writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

FIND_COMMAND: Final = (
    *("find", ".", "-ignore_readdir_race"),
    *("-printf", r"%y %m %U %G %Ts %s %b %n %i %T@ %C@ %P\0"),
)

_BLOCK_BYTES: Final = 512
_MIN_HOLE_BYTES: Final = 4096
_MAX_RECORD_BYTES: Final = 64 << 10


class Entry(NamedTuple):
    """A file, a directory or a special file. `path` is b"" for the volume's root.

    kind:      find's letter for the type, such as `f`, `d` or `l`.
    identity:  the inode and the exact times, which have a meaning only on this file system.
    """

    path: bytes
    kind: bytes
    mode: bytes
    uid: int
    gid: int
    mtime_s: int
    size_bytes: int
    disk_bytes: int
    link_count: int
    ctime_s: int
    identity: bytes

    @property
    def stamp(self) -> int:
        """A number that changes with any change of the file."""
        return hash((self.path, self.identity, self.size_bytes, self.link_count))

    @property
    def summary(self) -> int:
        """A number that is equal for a file and its copy."""
        size_bytes = self.size_bytes if self.kind == b"f" else 0
        return hash((self.path, self.kind, self.mode, self.uid, self.gid, self.mtime_s, size_bytes))

    @property
    def version(self) -> int:
        """A number that is equal for a file and its copy, until either is written to."""
        return hash((self.kind, self.size_bytes, self.identity.split()[1]))

    @property
    def is_sparse(self) -> bool:
        """Whether the file has holes."""
        return self.kind == b"f" and has_holes(self.size_bytes, self.disk_bytes)


class Totals(NamedTuple):
    """The sums and the maxima of a listing. Hard links count once."""

    disk_bytes: int
    max_file_bytes: int
    max_uid: int
    max_gid: int
    inode_count: int


def has_holes(size_bytes: int, disk_bytes: int) -> bool:
    """Return whether a regular file is sparse. Only such a file's copy gets holes."""
    return size_bytes - disk_bytes >= _MIN_HOLE_BYTES


def parse_listing(chunks: Iterable[bytes]) -> Iterator[Entry]:
    """Yield the entries of a listing. Errors: ValueError."""
    rest = b""
    for chunk in chunks:
        *records, rest = (rest + chunk).split(b"\0")
        if len(rest) > _MAX_RECORD_BYTES:
            raise ValueError("a path is too long")
        yield from map(_parse_entry, records)
    if rest:
        raise ValueError("the listing is incomplete")


def _parse_entry(record: bytes) -> Entry:
    kind, mode, uid, gid, mtime_s, size, blocks, links, inode, mtime, ctime, path = record.split(
        b" ", 11
    )
    return Entry(
        *(path, kind, mode, int(uid), int(gid), int(mtime_s), int(size)),
        disk_bytes=int(blocks) * _BLOCK_BYTES,
        link_count=max(int(links), 1),
        ctime_s=int(ctime.partition(b".")[0]),
        identity=b" ".join((inode, mtime, ctime)),
    )


def compute_totals(entries: Iterable[Entry]) -> Totals:
    """Return the totals of a listing."""
    disk_bytes = max_file_bytes = max_uid = max_gid = 0
    inode_count = 0.0
    for entry in entries:
        name_count = 1 if entry.kind == b"d" else entry.link_count
        inode_count += 1 / name_count
        max_file_bytes = max(max_file_bytes, entry.size_bytes)
        disk_bytes += entry.disk_bytes // name_count
        max_uid, max_gid = max(max_uid, entry.uid), max(max_gid, entry.gid)
    return Totals(disk_bytes, max_file_bytes, max_uid, max_gid, round(inode_count))


def collect_settled_stamps(entries: Iterable[Entry], settled_before_s: int) -> set[int]:
    """Return the stamps of the files whose next change is sure to change their stamps."""
    return {entry.stamp for entry in entries if entry.ctime_s < settled_before_s}


def select_stale(entries: Iterable[Entry], copied_stamps: set[int]) -> Iterator[Entry]:
    """Yield the entries, other than directories, whose copies may be outdated."""
    return (entry for entry in entries if entry.kind != b"d" and entry.stamp not in copied_stamps)


def has_changes(entries: Iterable[Entry], copied_stamps: set[int]) -> bool:
    """Return whether a copy may be outdated. A deletion shows as a change of its directory."""
    return any(entry.stamp not in copied_stamps for entry in entries)


def count_left_files(
    old: Iterable[Entry], present: Iterable[Entry], since_s: int, max_paths: int
) -> tuple[int, list[bytes]]:
    """Count the files that only the old data has, or has with another change; list the first.

    since_s:  when the present data was copied. A file may have changed on both sides since.
    """
    versions = {hash(entry.path): (entry.version, entry.mtime_s) for entry in present}
    count, paths = 0, list[bytes]()
    for entry in old:
        version, mtime_s = versions.get(hash(entry.path), (None, entry.mtime_s))
        may_be_newer = entry.mtime_s >= mtime_s or entry.ctime_s >= since_s
        if entry.kind in (b"f", b"l") and entry.version != version and may_be_newer:
            count += 1
            paths += [entry.path] if count <= max_paths else []
    return count, sorted(paths)


def find_changed(before: Iterable[Entry], after: Iterable[Entry]) -> bytes | None:
    """Return a path that has changed between two listings of one volume; None if there is none."""
    stamps = {entry.stamp for entry in before}
    # A deletion shows as a change of its directory.
    return next((entry.path for entry in after if entry.stamp not in stamps), None)


def find_unmatched(entries: Iterable[Entry], others: Iterable[Entry]) -> bytes | None:
    """Return the path of an entry that has no equal among the others; None if there is none."""
    summaries = {entry.summary for entry in others}
    return next((entry.path for entry in entries if entry.summary not in summaries), None)
