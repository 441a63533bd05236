"""The files of the access log. All functions block.

The log has two series of records, each with half of the space, so that ordinary requests cannot
displace errors. A series is a sequence of JSON lines, cut into segments. A segment's name has the
position of its first byte in the series, so a reader's position stays valid while old segments are
deleted.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

SERIES: Final = ("errors", "requests")


def get_segment_path(directory: Path, series: str, position: int) -> Path:
    """Return the path of the segment that starts at a position."""
    return directory / f"{series}-{position:016d}.jsonl"


def list_segments(directory: Path, series: str) -> list[int]:
    """Return the positions at which the segments of a series start, oldest first."""
    try:
        names = os.listdir(directory)
    except (FileNotFoundError, NotADirectoryError):
        return []
    pattern = re.compile(rf"{series}-([0-9]{{16}})\.jsonl")
    return sorted(int(match[1]) for match in map(pattern.fullmatch, names) if match)
