"""OCI bundle directories. They are stored in the exec root, a tmpfs, so a reboot deletes them."""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from api.errors import Internal
from engine.core.errors import RuntimeFailed
from engine.settings import LiveSettings
from process.tasks import finish_in_thread


class BundleDirectories:
    """Implements `Bundles`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._root = settings.current.exec_root / "containers"

    def directory(self, container_id: str) -> Path:
        """Return the path of a container's bundle, whether it exists or not."""
        return self._root / container_id

    async def write(self, container_id: str, spec: Mapping[str, Any]) -> Path:
        """Create a bundle with this OCI configuration, replacing an older one; return its path."""
        directory = self.directory(container_id)
        await finish_in_thread(_write_bundle, directory, spec)
        return directory

    async def write_exec(self, container_id: str, exec_id: str, process: Mapping[str, Any]) -> Path:
        """Create an exec's directory with this OCI process object; return it."""
        directory = self.directory(container_id) / "exec" / exec_id
        await finish_in_thread(_write, directory, "process.json", process)
        return directory

    async def remove_exec(self, container_id: str, exec_id: str) -> None:
        """Delete an exec's directory, if it exists."""
        directory = self.directory(container_id) / "exec" / exec_id
        await finish_in_thread(shutil.rmtree, directory, ignore_errors=True)

    async def remove(self, container_id: str) -> None:
        """Delete a bundle and its content, if it exists."""
        directory = self.directory(container_id)
        await finish_in_thread(shutil.rmtree, directory, ignore_errors=True)

    async def list_ids(self) -> set[str]:
        """Return the containers that have a bundle."""
        return await asyncio.to_thread(_list_names, self._root)


def _write_bundle(directory: Path, spec: Mapping[str, Any]) -> None:
    _check_system_directories(str(spec["root"]["path"]))
    _write(directory, "config.json", spec)


def _check_system_directories(rootfs: str) -> None:
    """Reject a rootfs whose /dev, /proc or /sys is a symlink or a file.

    Runtimes without the fix of CVE-2026-41579 follow a symlinked /dev and create links on the
    host. The check cannot be evaded: only the container writes to its rootfs, and it is not
    running yet.
    """
    for name in ("dev", "proc", "sys"):
        try:
            info = os.lstat(f"{rootfs}/{name}")
        except FileNotFoundError:
            continue
        except OSError as error:
            raise Internal(f"cannot stat {rootfs}: {error.strerror}") from error
        if not stat.S_ISDIR(info.st_mode):
            raise RuntimeFailed(f"the container's /{name} is not a directory: refused")


def _write(directory: Path, name: str, content: Mapping[str, Any]) -> None:
    try:
        if directory.exists():
            shutil.rmtree(directory)
        directory.mkdir(mode=0o700, parents=True)
        (directory / name).write_bytes(msgspec.json.encode(content))
    except OSError as error:
        raise Internal(f"cannot write {directory / name}: {error.strerror}") from error


def _list_names(root: Path) -> set[str]:
    try:
        return {entry.name for entry in root.iterdir()}
    except FileNotFoundError:
        return set()
