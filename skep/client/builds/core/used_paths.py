"""Find the paths of a build context that a Dockerfile reads, so that no other file counts.

This is an estimate, without the builder's parser. It is safe, because the node compares it with the
real plan, and asks for the whole context if a path is missing.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator
from typing import Final

_COMMENT: Final = re.compile(r"^[ \t]*(?:#.*)?\n", re.MULTILINE)
_CONTINUATION: Final = re.compile(r"\\[ \t]*\n")
_ESCAPE_DIRECTIVE: Final = re.compile(r"^\s*#\s*escape\s*=", re.IGNORECASE | re.MULTILINE)
_INSTRUCTION: Final = re.compile(
    r"^[ \t]*(?:ONBUILD[ \t]+)?(COPY|ADD|RUN)[ \t]+((?:--\S+[ \t]+)*)(.*)",
    re.IGNORECASE | re.MULTILINE,
)
_NOT_A_PATH: Final = re.compile(r"<<|[a-z]+://|git@")
_NEEDS_EXPANSION: Final = re.compile(r"""[$"'\\]|\*\*""")
_MAX_PATHS: Final = 200


def list_used_paths(dockerfile: bytes) -> tuple[str, ...]:
    """Return normalized patterns of the paths that a Dockerfile reads; () for the whole context."""
    sources = _list_sources(dockerfile)
    paths = {*map(_normalize, sources)}
    if "" in paths or len(paths) > _MAX_PATHS or any(map(_NEEDS_EXPANSION.search, sources)):
        return ()
    # Without any source, select only a name that no file has.
    return tuple(sorted(paths)) or ("\0",)


def list_named_paths(dockerfile: bytes) -> list[str]:
    """Return the normalized pattern of each source, even if another selects the whole context."""
    return [*map(_normalize, _list_sources(dockerfile))]


def _normalize(source: str) -> str:
    return posixpath.normpath(f"/{source}").lstrip("/")


def _list_sources(dockerfile: bytes) -> set[str]:
    text = dockerfile.decode("utf-8-sig", errors="replace").replace("\r\n", "\n")
    if _ESCAPE_DIRECTIVE.search(text):
        return {"."}
    text = _CONTINUATION.sub("", _COMMENT.sub("", text))
    return {
        source
        for name, flags, arguments in _INSTRUCTION.findall(text)
        for source in (
            _iterate_mount_sources(flags.split())
            if name.upper() == "RUN"
            else _iterate_copy_sources(flags.split(), arguments)
        )
    }


def _iterate_copy_sources(flags: list[str], arguments: str) -> Iterator[str]:
    if any(flag.startswith("--from=") for flag in flags):
        return
    try:
        words = json.loads(arguments) if arguments.startswith("[") else arguments.split()
    except (ValueError, RecursionError):
        words = arguments.split()
    yield from (str(word) for word in words[:-1] if not _NOT_A_PATH.match(str(word)))


def _iterate_mount_sources(flags: list[str]) -> Iterator[str]:
    for flag in flags:
        if flag.startswith("--mount="):
            pairs = flag.removeprefix("--mount=").split(",")
            fields = dict(pair.partition("=")[::2] for pair in pairs)
            if fields.get("type", "bind") == "bind" and "from" not in fields:
                yield fields.get("source") or fields.get("src") or "."
