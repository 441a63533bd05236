"""The cache of downloads and Git checkouts, with one directory for each entry.

<sources>/<id>/about.json   metadata; written last, so an entry without it is incomplete
<sources>/<id>/files/       the files, which never change, because layers hard-link them
<sources>/trash/            entries that are being deleted
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from engine.adapters.filesystems import sync_filesystems
from engine.adapters.trash import Trash
from engine.builder.fileops.file_tree import FileTree
from engine.builder.sources.provider import CachedSource, SourceLease
from skep.process.atomic_files import replace_file
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

_TRASH = "trash"


class SourceMetadata(Struct, frozen=True, kw_only=True):
    """Metadata of a cache entry. `etag`, `modified` and `digest` apply to HTTP downloads."""

    key: str
    kind: str
    description: str
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
    etag: str = ""
    modified: str = ""
    digest: str = ""


class SourceCache:
    """Indexes all entries in memory. A new entry replaces the old entry with the same key."""

    def __init__(self, root: Path, clock: Clock) -> None:
        self._root = root
        self._trash = Trash(root / _TRASH)
        self._trash.sweep()
        self._clock = clock
        self._ref_counts: Counter[str] = Counter()
        self._entries = self._load()
        self._by_key = {metadata.key: entry_id for entry_id, metadata in self._entries.items()}

    def find(self, key: str) -> SourceMetadata | None:
        """Return the metadata of the entry with this key."""
        return self._entries.get(self._by_key.get(key, ""))

    def create_staging(self) -> Path:
        """Create a staging directory. This method does blocking I/O.

        The caller fills its `files` subdirectory, then calls `commit` or `discard_staging`.
        """
        staging = self._root / secrets.token_hex(16)
        staging.mkdir(mode=0o700)
        (staging / "files").mkdir(mode=0o755)
        return staging

    def discard_staging(self, staging: Path) -> None:
        """Delete a staging directory."""
        self._trash.discard(staging)

    async def commit(self, staging: Path, metadata: SourceMetadata) -> None:
        """Turn a staging directory into a cache entry. Errors: OSError."""
        now = self._clock.now_ns()
        metadata = replace(metadata, created_ns=now, used_ns=now)
        await finish_in_thread(_write_metadata, staging, metadata)
        previous = self._by_key.get(metadata.key, "")
        self._entries[staging.name], self._by_key[metadata.key] = metadata, staging.name
        self._delete_if_unused(previous)

    def acquire(self, key: str, subdir: str = "") -> SourceLease:
        """Lease an existing entry, or a subdirectory of it."""
        entry_id = self._by_key[key]
        metadata = self._entries[entry_id]
        self._ref_counts[entry_id] += 1
        self._entries[entry_id] = replace(
            metadata, used_ns=self._clock.now_ns(), uses=metadata.uses + 1
        )
        root = self._root / entry_id / "files" / subdir

        def release() -> None:
            self._ref_counts[entry_id] -= 1
            if self._by_key.get(key) != entry_id:
                self._delete_if_unused(entry_id)

        return SourceLease(FileTree(root, (root,)), release, metadata.digest)

    def list_cached(self) -> list[CachedSource]:
        """Return all entries, in no particular order."""
        return [
            CachedSource(
                id=entry_id, kind=metadata.kind, description=metadata.description,
                size=metadata.size, created_ns=metadata.created_ns, used_ns=metadata.used_ns,
                uses=metadata.uses, is_in_use=self._ref_counts[entry_id] > 0,
            )
            for entry_id, metadata in self._entries.items()
        ]  # fmt: skip

    def remove(self, ids: Sequence[str]) -> None:
        """Delete the entries with these IDs, skipping any that are leased."""
        for entry_id in ids:
            if entry_id in self._entries and not self._ref_counts[entry_id]:
                self._by_key.pop(self._entries[entry_id].key, None)
                self._delete_if_unused(entry_id)

    def close(self) -> None:
        """Stop the background deletion; it resumes after a restart."""
        self._trash.close()

    def _delete_if_unused(self, entry_id: str) -> None:
        """Delete a replaced or removed entry, unless it is still leased."""
        if entry_id in self._entries and not self._ref_counts[entry_id]:
            del self._entries[entry_id], self._ref_counts[entry_id]
            self._trash.discard(self._root / entry_id)

    def _load(self) -> dict[str, SourceMetadata]:
        """Load the existing entries from disk, and delete incomplete ones."""
        entries: dict[str, SourceMetadata] = {}
        for directory in self._root.iterdir():
            if directory.name == _TRASH:
                continue
            try:
                content = (directory / "about.json").read_bytes()
                entries[directory.name] = msgspec.json.decode(content, type=SourceMetadata)
            except (OSError, msgspec.MsgspecError):
                self._trash.discard(directory)
        return entries


def _write_metadata(staging: Path, metadata: SourceMetadata) -> None:
    sync_filesystems(staging)  # the files must be durable before about.json marks them complete
    replace_file(
        staging / "about.json",
        msgspec.json.encode(metadata),
        0o644,
        temporary=staging / "about.new",
    )
