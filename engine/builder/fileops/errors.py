"""Serialize errors of the file operations worker process, and decode them in the daemon."""

from __future__ import annotations

import errno

from engine.builder.fileops.layer_directory import CopyConflict
from engine.builder.fileops.select_sources import MissingPath
from skep.api.errors import Internal, InvalidArgument, SkepError

_NO_SPACE_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT})
_INVALID_PATH_ERRNOS = frozenset(
    {errno.ENAMETOOLONG, errno.ELOOP, errno.ENOTDIR, errno.EISDIR, errno.EINVAL}
)


def encode_error(error: Exception) -> str:
    """Encode an error as `KIND TEXT`."""
    match error:
        case MissingPath():
            return f"missing {error.path}"
        case CopyConflict() | InvalidArgument():
            return f"invalid {error}"
        case OSError() if error.errno in _NO_SPACE_ERRNOS:
            return f"space {error.filename or ''}"
        case OSError() if error.errno in _INVALID_PATH_ERRNOS:
            return f"invalid {_format_os_error(error)}"
        case OSError():
            return f"io {_format_os_error(error)}"
        case _:
            return f"io {type(error).__name__}: {error}"


def decode_error(text: str) -> SkepError:
    """Convert an encoded error to the exception that the builder raises."""
    from engine.builder.dockerfile.errors import NoSuchSource  # noqa: PLC0415 slow to import
    from skep.api.errors import NoSpaceLeft  # noqa: PLC0415 as above

    kind, _, rest = text.partition(" ")
    match kind:
        case "missing":
            return NoSuchSource(rest)
        case "invalid":
            return InvalidArgument(rest)
        case "space":
            return NoSpaceLeft(rest or "the layer of a build")
        case _:
            return Internal(f"build file operation failed: {rest or 'no reason given'}")


def _format_os_error(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name.decode(errors="replace")
    return f"{name[:200]}: {error.strerror}" if isinstance(name, str) else str(error)
