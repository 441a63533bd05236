"""Show the JSON logs at `/var/lib/docker/containers`, for shippers on the host.

A read-only bind mount covers Docker's directory and changes no file in it. The mount outlives the
daemon, because a shipper forgets its position in a file that disappears.
"""

from __future__ import annotations

from pathlib import Path

from engine.adapters.mounts import detach
from skep.api.data_root import DOCKER_DATA_ROOT, JSON_LOGS_MARKER
from skep.api.errors import Conflict
from skep.process import linux

_TARGET = Path(DOCKER_DATA_ROOT, "containers")
_DOCKER_PID_FILE = Path("/run/docker.pid")


def mount_logs(directory: Path, data_root: Path) -> None:
    """Mount the directory of the JSON logs, unless it is mounted. Errors: Conflict, OSError."""
    if not _is_mounted(directory):
        if _is_dockerd_running():
            raise Conflict(f"dockerd is running, and may use {_TARGET}: stop it, and restart Skep")
        if _TARGET.resolve().is_relative_to(data_root.resolve()):
            raise Conflict(f"{_TARGET} is in Skep's data root: let shippers read {directory}")
        if (_TARGET / JSON_LOGS_MARKER).exists():
            detach(_TARGET)  # the logs of an earlier data root
        for path in (_TARGET.parent, _TARGET):
            path.mkdir(mode=0o710, exist_ok=True)
        linux.mount(str(directory), _TARGET, None, linux.MS_BIND, None)
    linux.mount(None, _TARGET, None, linux.MS_BIND | linux.MS_REMOUNT | linux.MS_RDONLY, None)


def unmount_logs(directory: Path) -> None:
    """Undo `mount_logs` of this directory. Errors: OSError."""
    if _is_mounted(directory):
        detach(_TARGET)


def _is_mounted(directory: Path) -> bool:
    try:
        return _TARGET.samefile(directory)
    except OSError:
        return False


def _is_dockerd_running() -> bool:
    try:
        return Path(f"/proc/{int(_DOCKER_PID_FILE.read_text())}/comm").read_text() == "dockerd\n"
    except (OSError, ValueError):
        return False
