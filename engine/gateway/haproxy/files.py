"""Manage HAProxy's directory, which is a tmpfs because it holds private keys.

Each slot (a port and its backends, serving one route) has its own file. All functions block.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec
import structlog

from engine.adapters.volume_mount import unmount_all
from engine.gateway.core.haproxy.certificates import certificate_path
from engine.gateway.core.haproxy.config import CHROOT, LOG, parse_slot_file, render_slot_file
from engine.gateway.core.haproxy.slots import RouteSlot
from skep.process.atomic_files import replace_file_unsynced
from skep.process.linux import MS_NODEV, MS_NOEXEC, MS_NOSUID, mount

log = structlog.get_logger(__name__)

_NOSUID_NODEV_NOEXEC: Final = MS_NOSUID | MS_NODEV | MS_NOEXEC
_MAX_LOG_BYTES: Final = 2**20
_TMPFS_OPTIONS: Final = "mode=0700,size=512m"


def prepare(directory: Path) -> None:
    """Mount the tmpfs unless it is already mounted, and create its subdirectories."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not directory.is_mount():
        try:
            mount("tmpfs", directory, "tmpfs", _NOSUID_NODEV_NOEXEC, f"{_TMPFS_OPTIONS},noswap")
        except OSError as error:
            if error.errno != errno.EINVAL:  # `noswap` requires Linux 6.4
                raise
            mount("tmpfs", directory, "tmpfs", _NOSUID_NODEV_NOEXEC, _TMPFS_OPTIONS)
    for name in ("slots", "certificates", CHROOT):
        (directory / name).mkdir(exist_ok=True)


def remove(directory: Path) -> None:
    """Remove the directory with all its files."""
    if directory.exists():
        unmount_all(directory)
        directory.rmdir()


def write(directory: Path, files: Mapping[str, str]) -> None:
    """Write each file atomically."""
    temporary = directory / "new"
    for name, text in files.items():
        replace_file_unsynced(directory / name, text.encode(), temporary=temporary)


def write_slots(directory: Path, slots: Iterable[RouteSlot]) -> None:
    """Write the files of these slots, and truncate the log if it exceeds 1 MiB.

    The log is checked here because HAProxy appends to it on every configuration change.
    """
    with contextlib.suppress(FileNotFoundError):
        if (directory / LOG).stat().st_size > _MAX_LOG_BYTES:
            os.truncate(directory / LOG, 0)
    write(directory, {f"slots/{slot.number}.cfg": render_slot_file(slot) for slot in slots})


def read_slots(directory: Path) -> list[RouteSlot]:
    """Return the stored slots. Corrupt slot files are deleted."""
    slots = []
    for path in (directory / "slots").iterdir():
        try:
            slots.append(parse_slot_file(path.read_text(encoding="utf-8", errors="replace")))
        except msgspec.MsgspecError:
            log.warning("gateway.slot_unreadable", file=path.name)
            path.unlink()
    return slots


def remove_certificates(directory: Path, ids: Collection[str]) -> None:
    """Remove the files of these certificates."""
    for certificate_id in ids:
        (directory / certificate_path(certificate_id)).unlink(missing_ok=True)


def list_certificate_ids(directory: Path) -> set[str]:
    """Return the ids of the certificates that have files."""
    return {path.stem for path in (directory / "certificates").iterdir()}


def read_first_alert(directory: Path) -> str:
    """Return the first ALERT in the current log, or else in the previous log; "" if none."""
    for path in (directory / LOG, directory / f"{LOG}.old"):
        lines = path.read_text(errors="replace").splitlines() if path.exists() else []
        for line in lines:
            if line.startswith("[ALERT]"):
                return line.partition(" : ")[2][:300]
    return ""
