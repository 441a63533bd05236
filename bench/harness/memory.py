"""Measure the memory of a group of processes."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

_MAPPING = re.compile(
    r"^\S+ \S+ (?P<offset>\S+) \S+ (?P<inode>\d+) .*?^Rss: +(?P<rss>\d+)"
    r".*?^Anonymous: +(?P<anonymous>\d+)",
    re.MULTILINE | re.DOTALL,
)


def read_memory_mb(pids: Iterable[int]) -> float:
    """Return the resident memory of the processes, with each shared file counted once.

    This is their PSS on a machine of their own. The kernel's PSS would be too low, since the other
    hosts on this machine and the benchmark itself map the same programs and libraries.
    """
    anonymous_kb = 0
    file_kb: dict[tuple[str, str], int] = defaultdict(int)
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):  # a short command has ended
            for mapping in _MAPPING.finditer(Path(f"/proc/{pid}/smaps").read_text()):
                anonymous_kb += int(mapping["anonymous"])
                key = mapping["inode"], mapping["offset"]
                file_kb[key] = max(file_kb[key], int(mapping["rss"]) - int(mapping["anonymous"]))
    return (anonymous_kb + sum(file_kb.values())) / 1024
