"""Control groups of builds in the kernel's file system, in version 1 and 2 of the interface."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import structlog

from api.errors import Internal
from engine.adapters.runtime.cgroup import MOUNT, hierarchies, is_unified
from engine.builder.executor.cgroup_limits import SWAP_FILES, CgroupLimits, limit_files
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)


class BuildCgroups:
    """Fulfils `BuildGroups`.

    A link in the folder `notes` names each group before it exists. Other daemons may have groups
    beside ours, so only noted groups are swept.
    """

    def __init__(self, notes: Path) -> None:
        self._notes = notes

    @asynccontextmanager
    async def lend(self, path: str, limits: CgroupLimits) -> AsyncIterator[None]:
        """Fulfil `BuildGroups.lend`."""
        note = self._notes / Path(path).name
        try:
            await finish_in_thread(_create, note, Path(path.lstrip("/")), limits)
            yield
        finally:
            await finish_in_thread(_remove, note)

    async def sweep(self) -> None:
        """Fulfil `BuildGroups.sweep`."""
        await finish_in_thread(self._sweep)

    def _sweep(self) -> None:
        if self._notes.exists():
            for note in self._notes.iterdir():
                _remove(note)


def _create(note: Path, group: Path, limits: CgroupLimits) -> None:
    try:
        note.parent.mkdir(mode=0o700, exist_ok=True)
        note.symlink_to(group)
        for name, text in limit_files(limits, is_unified=is_unified()).items():
            file = _directory(group, controller=name.partition(".")[0]) / name
            if name not in SWAP_FILES or file.exists():
                file.write_text(text)
    except OSError as error:
        raise Internal(f"cannot limit the build in the control group /{group}: {error}") from error


def _directory(group: Path, controller: str) -> Path:
    """Return the group's directory with a controller's files; create it if it is missing."""
    if not is_unified():
        directory = (MOUNT / controller).resolve(strict=True) / group
        directory.mkdir(parents=True, exist_ok=True)
        return directory
    directory = MOUNT
    for name in group.parts:
        (directory / "cgroup.subtree_control").write_text(f"+{controller}")
        directory /= name
        directory.mkdir(exist_ok=True)
    return directory


def _remove(note: Path) -> None:
    """Remove a group from all hierarchies, since the runtime creates it in each; then its note."""
    if not note.is_symlink():
        return
    try:
        for hierarchy in hierarchies():
            for directory, _, _ in os.walk(hierarchy / note.readlink(), topdown=False):
                with suppress(FileNotFoundError):  # the runtime may still be cleaning up
                    os.rmdir(directory)
        note.unlink()
    except OSError as error:
        log.warning("build.group_left", group=note.name, reason=str(error))
