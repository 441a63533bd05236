"""Create and remove the cgroup that limits all steps of a build, on cgroup v1 and v2."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import structlog

from engine.builder.executor.cgroup_limits import SWAP_FILES, CgroupLimits, render_limit_files
from engine.runtime.adapters.cgroup import MOUNT, is_unified, list_hierarchies
from skep.api.errors import Internal
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)


class BuildCgroups:
    """Creates and removes the parent cgroups of build steps.

    Before a cgroup is created, it is recorded by a marker, which is a symlink in `marker_dir`.
    Other daemons may own sibling cgroups, so `sweep` removes only cgroups that have a marker.
    """

    def __init__(self, marker_dir: Path) -> None:
        self._marker_dir = marker_dir

    @asynccontextmanager
    async def create(self, path: str, limits: CgroupLimits) -> AsyncIterator[None]:
        """Create a cgroup for the duration of the block. Errors: Internal."""
        marker = self._marker_dir / Path(path).name
        try:
            await finish_in_thread(_create, marker, Path(path.lstrip("/")), limits)
            yield
        finally:
            await finish_in_thread(_remove, marker)

    async def sweep(self) -> None:
        """Remove the cgroups that a killed daemon left behind. Their steps must have exited."""
        await finish_in_thread(self._sweep)

    def _sweep(self) -> None:
        if self._marker_dir.exists():
            for marker in self._marker_dir.iterdir():
                _remove(marker)


def _create(marker: Path, cgroup: Path, limits: CgroupLimits) -> None:
    try:
        marker.parent.mkdir(mode=0o700, exist_ok=True)
        marker.symlink_to(cgroup)
        for name, text in render_limit_files(limits, is_unified=is_unified()).items():
            file = _ensure_directory(cgroup, controller=name.partition(".")[0]) / name
            if name not in SWAP_FILES or file.exists():
                file.write_text(text)
    except OSError as error:
        raise Internal(f"cannot set the build's limits in cgroup /{cgroup}: {error}") from error


def _ensure_directory(cgroup: Path, controller: str) -> Path:
    """Return the cgroup's directory for a controller, creating it if it is missing."""
    if not is_unified():
        directory = (MOUNT / controller).resolve(strict=True) / cgroup
        directory.mkdir(parents=True, exist_ok=True)
        return directory
    directory = MOUNT
    for name in cgroup.parts:
        (directory / "cgroup.subtree_control").write_text(f"+{controller}")
        directory /= name
        directory.mkdir(exist_ok=True)
    return directory


def _remove(marker: Path) -> None:
    """Remove a cgroup, and then its marker.

    The runtime creates the cgroup in every hierarchy, so it has to be removed from each of them.
    """
    if not marker.is_symlink():
        return
    try:
        for hierarchy in list_hierarchies():
            for directory, _, _ in os.walk(hierarchy / marker.readlink(), topdown=False):
                with suppress(FileNotFoundError):  # the runtime may still be cleaning up
                    os.rmdir(directory)
        marker.unlink()
    except OSError as error:
        log.warning("build.group_left", group=marker.name, reason=str(error))
