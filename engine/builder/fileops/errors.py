"""Errors of jobs as a process tells them, and as the builder raises them."""

from __future__ import annotations

import errno

from api.errors import Internal, InvalidArgument, SkepError
from engine.builder.fileops.layer_directory import Refused
from engine.builder.fileops.select_sources import MissingPath

_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT})
_INVALID = frozenset({errno.ENAMETOOLONG, errno.ELOOP, errno.ENOTDIR, errno.EISDIR, errno.EINVAL})


def words(error: Exception) -> str:
    """Return an error as `KIND TEXT`."""
    match error:
        case MissingPath():
            return f"missing {error.path}"
        case Refused() | InvalidArgument():
            return f"invalid {error}"
        case OSError() if error.errno in _SPACE:
            return f"space {error.filename or ''}"
        case OSError() if error.errno in _INVALID:
            return f"invalid {_shown(error)}"
        case OSError():
            return f"io {_shown(error)}"
        case _:
            return f"io {type(error).__name__}: {error}"


def translated(text: str) -> SkepError:
    """Return the error that a process told."""
    from engine.builder.dockerfile.errors import NoSuchSource  # noqa: PLC0415 costs a process 20 ms
    from engine.core.errors import NoSpaceLeft  # noqa: PLC0415 as above

    kind, _, rest = text.partition(" ")
    match kind:
        case "missing":
            return NoSuchSource(rest)
        case "invalid":
            return InvalidArgument(rest)
        case "space":
            return NoSpaceLeft(rest or "the layer of a build")
        case _:
            return Internal(f"cannot read or write files of the build: {rest or 'no reason given'}")


def _shown(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name.decode(errors="replace")
    return f"{name[:200]}: {error.strerror}" if isinstance(name, str) else str(error)
