"""Locate the socket of this user's rootless daemon."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

SOCKET_NAME = "skep.sock"


def get_xdg_dir(variable: str, default: str) -> Path:
    """Return an XDG base directory. As the specification demands, a relative path is ignored."""
    path = Path(os.environ.get(variable, ""))
    return path if path.is_absolute() else Path(os.path.expanduser("~"), default)


def find_runtime_dir() -> Path:
    """Return the directory of the socket. After `su`, XDG_RUNTIME_DIR may be another user's."""
    uid = os.geteuid()
    for path in (Path(os.environ.get("XDG_RUNTIME_DIR", "")), Path(f"/run/user/{uid}")):
        with suppress(OSError):
            if path.is_absolute() and path.stat().st_uid == uid:
                return path
    return get_xdg_dir("XDG_STATE_HOME", ".local/state") / "skep"


def find_rootless_address() -> str:
    """Return the rootless daemon's address; "" if there is no socket."""
    if sys.platform != "linux":
        return ""
    path = find_runtime_dir() / SOCKET_NAME
    return f"unix://{path}" if os.path.exists(path) else ""
