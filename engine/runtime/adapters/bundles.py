"""OCI bundle directories. They are stored in the exec root, usually a tmpfs.

A bundle with secret environment variables gets its own tmpfs. That tmpfs also holds the runtime's
state directory, because crun copies config.json into it.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec

from engine.adapters.mounts import detach, mount_private_tmpfs
from engine.runtime.adapters.runtime_command import PRIVATE_STATE_DIRECTORY
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.settings import LiveSettings
from skep.api.errors import Internal
from skep.process.tasks import finish_in_thread


class BundleDirectories:
    """Implements `Bundles`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._root = settings.current.exec_root / "containers"

    def directory(self, container_id: str) -> Path:
        """Return the path of a container's bundle, whether it exists or not."""
        return self._root / container_id

    async def create(self, container_id: str, *, has_secrets: bool = False) -> Path:
        """Create an empty bundle, replacing an older one; return its path."""
        directory = self.directory(container_id)
        await finish_in_thread(_create_bundle, directory, has_secrets)
        return directory

    async def write_config(self, container_id: str, spec: Mapping[str, Any]) -> None:
        """Write the OCI configuration into a new bundle."""
        await finish_in_thread(_write_config, self.directory(container_id) / "config.json", spec)

    async def write_exec(
        self,
        container_id: str,
        exec_id: str,
        process: Mapping[str, Any],
        *,
        has_secrets: bool = False,
    ) -> Path:
        """Create an exec's directory with this OCI process object; return it."""
        directory = self.directory(container_id) / "exec" / exec_id
        write = _write_secret_process if has_secrets else _write_process
        await finish_in_thread(write, directory, process)
        return directory

    async def remove_exec(self, container_id: str, exec_id: str) -> None:
        """Delete an exec's directory, if it exists."""
        directory = self.directory(container_id) / "exec" / exec_id
        await finish_in_thread(shutil.rmtree, directory, ignore_errors=True)

    async def remove(self, container_id: str) -> None:
        """Delete a bundle and its content, if it exists."""
        await finish_in_thread(_remove_bundle, self.directory(container_id))

    async def list_ids(self) -> set[str]:
        """Return the containers that have a bundle."""
        return await asyncio.to_thread(_list_names, self._root)


def _create_bundle(directory: Path, has_secrets: bool) -> None:
    with _translate_errors(directory):
        _unmount(directory)
        _make_empty_directory(directory)
        if has_secrets:
            mount_private_tmpfs(directory)
            (directory / PRIVATE_STATE_DIRECTORY).mkdir(mode=0o700)


def _write_config(path: Path, spec: Mapping[str, Any]) -> None:
    _check_system_directories(str(spec["root"]["path"]))
    with _translate_errors(path):
        path.write_bytes(msgspec.json.encode(spec))


def _write_process(directory: Path, process: Mapping[str, Any]) -> None:
    with _translate_errors(directory / "process.json"):
        _make_empty_directory(directory)
        (directory / "process.json").write_bytes(msgspec.json.encode(process))


def _write_secret_process(directory: Path, process: Mapping[str, Any]) -> None:
    """Write through a descriptor of the bundle's tmpfs.

    Writing by path is unsafe: if the container exits meanwhile, the tmpfs is unmounted and the
    secrets would land in the exec root, which may be on disk.
    """
    bundle = directory.parents[1]
    with _translate_errors(bundle):
        descriptor = os.open(bundle, os.O_PATH | os.O_CLOEXEC)
        try:
            if os.fstat(descriptor).st_dev == bundle.parent.stat().st_dev:
                raise Internal("the container's bundle is no longer in memory: it has stopped")
            _write_process(Path(f"/proc/self/fd/{descriptor}/exec", directory.name), process)
        finally:
            os.close(descriptor)


def _remove_bundle(directory: Path) -> None:
    with _translate_errors(directory):
        _unmount(directory)
    shutil.rmtree(directory, ignore_errors=True)


def _unmount(directory: Path) -> None:
    if directory.is_mount():
        # Empty it first: another mount namespace may hold a copy of the mount.
        shutil.rmtree(directory, ignore_errors=True)
        detach(directory)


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


def _make_empty_directory(directory: Path) -> None:
    if directory.exists():
        shutil.rmtree(directory)
    directory.mkdir(mode=0o700, parents=True)


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Internal(f"cannot write {path}: {error.strerror}") from error


def _list_names(root: Path) -> set[str]:
    try:
        return {entry.name for entry in root.iterdir()}
    except FileNotFoundError:
        return set()
