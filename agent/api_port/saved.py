"""The leader's last order and the port's key, in a file that lets the port open after a restart."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from skep.api.types.auth.api_port import ApiPortOrder, SignedCertificate
from skep.process.atomic_files import fsync_paths, replace_file

log = structlog.get_logger(__name__)

FILE_NAME: Final = "api-port.json"


class ServerIdentity(Struct, frozen=True, kw_only=True):
    """A private key in PEM, its certificate, and when to renew both, in seconds since the epoch."""

    key: str
    signed: SignedCertificate
    renew_at_s: float

    def __repr__(self) -> str:
        return f"ServerIdentity(names={self.signed.names})"  # omits the key


class SavedPort(Struct, frozen=True):
    """The content of the file."""

    order: ApiPortOrder
    identity: ServerIdentity


def read_saved_port(path: Path) -> SavedPort | None:
    """Return the file's content; None if it is missing or damaged, since the leader replaces it."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=SavedPort)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, msgspec.MsgspecError) as error:
        log.warning("api_port.file_unreadable", path=str(path), error=str(error))
        return None


def write_saved_port(path: Path, saved: SavedPort | None) -> None:
    """Replace the file, or delete it. Errors: OSError."""
    if saved is not None:
        replace_file(path, msgspec.json.encode(saved))
    elif path.exists():
        path.unlink()
        fsync_paths(path.parent)
