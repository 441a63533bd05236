"""Paths in a tree, as instructions write them."""

from __future__ import annotations

import posixpath


def absolute(directory: str, path: str) -> str:
    """Return a path from the root on, a relative one seen from a directory, without `..`."""
    return "/" + posixpath.normpath(posixpath.join("/", directory, path)).lstrip("/")


def destination(directory: str, path: str) -> str:
    """Return where COPY puts files: with a slash at its end it is a directory."""
    found = absolute(directory, path)
    is_directory = path in {"", "."} or path.endswith(("/", "/."))
    return f"{found}/" if is_directory and found != "/" else found
