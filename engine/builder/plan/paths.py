"""Resolve the paths of instructions against the working directory."""

from __future__ import annotations

import posixpath


def to_absolute(directory: str, path: str) -> str:
    """Return a normalized absolute path; a relative path starts at `directory`."""
    return "/" + posixpath.normpath(posixpath.join("/", directory, path)).lstrip("/")


def resolve_destination(directory: str, path: str) -> str:
    """Return the absolute destination of a COPY; a trailing slash marks a directory."""
    resolved = to_absolute(directory, path)
    is_directory = path in {"", "."} or path.endswith(("/", "/."))
    return f"{resolved}/" if is_directory and resolved != "/" else resolved
