"""Parse `.dockerignore` and `<Dockerfile>.dockerignore` into patterns for `PathPatterns`.

Source:  the Dockerfile reference, ".dockerignore file".
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence

from skep.api.errors import InvalidArgument
from skep.api.patterns.path_patterns import PathPatterns
from skep.api.patterns.wildcards import escape_wildcards

IGNORE_FILE = ".dockerignore"

_MAX_BYTES = 512 << 10


def list_ignore_file_names(dockerfile: str) -> tuple[str, str]:
    """Return `<dockerfile>.dockerignore` and `.dockerignore`, in order of precedence."""
    return f"{dockerfile}{IGNORE_FILE}", IGNORE_FILE


def parse_dockerignore(content: bytes) -> tuple[str, ...]:
    """Return an ignore file's patterns, normalized as clients expect them.

    Errors:  InvalidArgument (too large).
    """
    if len(content) > _MAX_BYTES:
        raise InvalidArgument(f"the ignore file is larger than {_MAX_BYTES >> 10} KiB")
    lines = content.removeprefix(b"\xef\xbb\xbf").decode(errors="replace").split("\n")
    patterns = (_clean_pattern(line.strip()) for line in lines if not line.startswith("#"))
    return tuple(pattern for pattern in patterns if pattern)


def select_ignored_build_files(patterns: Sequence[str], dockerfile: str) -> tuple[str, ...]:
    """Return literal patterns for whichever of the Dockerfile and `.dockerignore` are ignored.

    Errors:  InvalidArgument (an invalid pattern).
    """
    ignored = PathPatterns(patterns)
    paths = (posixpath.normpath(f"/{dockerfile}").lstrip("/"), IGNORE_FILE)
    return tuple(f"/{escape_wildcards(path)}" for path in paths if ignored.matches(path))


def _clean_pattern(pattern: str) -> str:
    prefix = "!" if pattern.startswith("!") else ""
    path = pattern.removeprefix("!").strip()
    if not path:
        return prefix
    return prefix + (posixpath.normpath(path).lstrip("/") or "/")
