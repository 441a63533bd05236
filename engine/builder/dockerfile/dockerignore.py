"""Ignore files: `.dockerignore`, or the one beside a Dockerfile. `PathPatterns` matches by them.

Source:  the Dockerfile reference, ".dockerignore file".
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence

from api.errors import InvalidArgument
from engine.builder.dockerfile.path_patterns import PathPatterns
from engine.builder.dockerfile.wildcards import escaped

IGNORE_FILE = ".dockerignore"

_MAX_BYTES = 512 << 10


def ignore_files(dockerfile: str) -> tuple[str, str]:
    """Return the names of ignore files, the stronger first: the Dockerfile's own, the context's."""
    return f"{dockerfile}{IGNORE_FILE}", IGNORE_FILE


def parse_dockerignore(content: bytes) -> tuple[str, ...]:
    """Return an ignore file's patterns, in the form in which clients take them.

    Errors:  InvalidArgument (too large).
    """
    if len(content) > _MAX_BYTES:
        raise InvalidArgument(f"the ignore file is larger than {_MAX_BYTES >> 10} KiB")
    lines = content.removeprefix(b"\xef\xbb\xbf").decode(errors="replace").split("\n")
    found = (_cleaned(line.strip()) for line in lines if not line.startswith("#"))
    return tuple(pattern for pattern in found if pattern)


def ignored_build_files(patterns: Sequence[str], dockerfile: str) -> tuple[str, ...]:
    """Return patterns for the Dockerfile and the ignore file, if `patterns` exclude them.

    Errors:  InvalidArgument (a pattern).
    """
    ignored = PathPatterns(patterns)
    paths = (posixpath.normpath(f"/{dockerfile}").lstrip("/"), IGNORE_FILE)
    return tuple(f"/{escaped(path)}" for path in paths if ignored.matches(path))


def _cleaned(pattern: str) -> str:
    sign = "!" if pattern.startswith("!") else ""
    path = pattern.removeprefix("!").strip()
    if not path:
        return sign
    return sign + (posixpath.normpath(path).lstrip("/") or "/")
