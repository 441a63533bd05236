"""Writes files so that a power cut leaves the old or the new content, and writes the log."""

from __future__ import annotations

import os
import sys
from pathlib import Path


def log(message: str) -> None:
    """Write a line to the container's log."""
    sys.stderr.write(f"skep-member: {message}\n")


def sync(path: Path) -> None:
    """Flush a file, or a folder's entries."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def read_file(path: Path) -> str:
    """Return a file's text; "" if it is missing."""
    try:
        return path.read_text(errors="surrogateescape")
    except (FileNotFoundError, ProcessLookupError):
        return ""


def write_file(path: Path, text: str) -> None:
    """Replace a file durably."""
    draft = path.with_name(f".{path.name}.new")
    draft.touch(0o600)
    draft.write_text(text, errors="surrogateescape")
    sync(draft)
    draft.replace(path)
    sync(path.parent)


def remove_file(path: Path) -> None:
    """Remove a file durably, if it exists."""
    if path.exists():
        path.unlink()
        sync(path.parent)
