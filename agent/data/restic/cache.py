"""Bound and search restic's cache of encrypted metadata, which restic can fetch again."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

CACHE_LIMIT_BYTES: Final = 1 << 30

_ENTRY_NAME: Final = re.compile(r"[0-9a-f]{64}")


def trim_cache(directory: Path, limit_bytes: int = CACHE_LIMIT_BYTES) -> None:
    """Delete the oldest entries until the rest fits. Blocks.

    Folders and unfinished files stay, since another run may be writing them.
    """
    entries = []
    for parent, _, names in os.walk(directory):
        for name in filter(_ENTRY_NAME.fullmatch, names):
            with suppress(FileNotFoundError):
                status = os.stat(path := os.path.join(parent, name))
                entries.append((status.st_mtime_ns, status.st_size, path))
    total_bytes = 0
    for _, size_bytes, path in sorted(entries, reverse=True):
        total_bytes += size_bytes
        if total_bytes > limit_bytes or not limit_bytes:
            Path(path).unlink(missing_ok=True)


def find_cached_snapshot(directory: Path, short_id: str) -> str:
    """Return the id of the only cached snapshot that begins with `short_id`, or "". Blocks."""
    paths = directory.glob(f"*/snapshots/{short_id[:2]}/{short_id}*")
    ids = [path.name for path in paths if _ENTRY_NAME.fullmatch(path.name)]
    return ids[0] if len(ids) == 1 else ""
