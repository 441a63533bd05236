"""A directory whose files are all replaced atomically, by renaming a symlink.

    secrets/                      mounted at /run/secrets
        ..1/  ..2/                the previous and the current generation of the files
        ..data -> ..2
        NAME -> ..data/NAME
    link.0 -> /run/secrets/..data/..root/etc/app.conf     mounted on a target outside /run/secrets
    placeholder                   the mount point for such links
    notified -> ..1               the last generation that the task was notified of

All state is in these files, so it survives a crash of the daemon. The functions block, and raise
OSError. They never create the root, which is gone once the task's tmpfs is unmounted.

Source:  the `..data` layout matches Kubernetes' secret volumes, which programs watch for changes.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from pathlib import Path, PurePosixPath

from agent.executor.core.task_files import TaskFile, TaskFileMount
from engine.core.id_maps import IdMaps
from skep.api.labels.change_mode import RESERVED_PREFIX, SECRETS_DIR, split_target

_CURRENT_LINK = f"{RESERVED_PREFIX}data"
_EXTERNAL_DIR = f"{RESERVED_PREFIX}root"


class SwitchedDirectory:
    """A task's atomically replaceable files, stored under the root of its tmpfs."""

    def __init__(self, root: Path, id_maps: IdMaps | None) -> None:
        self._root = root
        self._secrets_dir = root / "secrets"
        self._notified_link = root / "notified"
        self._id_maps = id_maps

    def create(self, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        """Write the first generation, and return the mounts for the container."""
        files_by_path = _index_by_path(files)
        self._make_directory(self._secrets_dir)
        self._publish(1, files_by_path)
        self.mark_notified(1)
        for name in {path.parts[0] for path in files_by_path} - {_EXTERNAL_DIR}:
            self._make_link(self._secrets_dir / name, f"{_CURRENT_LINK}/{name}")
        directories = {SECRETS_DIR, *(split_target(file.target)[0] for file in files)} - {""}
        mounts = [TaskFileMount(str(self._secrets_dir), target) for target in sorted(directories)]
        placeholder = self._root / "placeholder"
        placeholder.touch(0)
        placeholder.chmod(0o111)  # the runtime checks the command before the links are mounted
        for path, file in files_by_path.items():
            if path.parts[0] == _EXTERNAL_DIR:
                link = self._root / f"link.{len(mounts)}"
                self._make_link(link, f"{SECRETS_DIR}/{_CURRENT_LINK}/{path}")
                mounts.append(TaskFileMount(str(placeholder), file.target, str(link)))
        return mounts

    def locate(self, files: Sequence[TaskFile]) -> dict[str, str]:
        """Return the host path of each file's current content, keyed by mount target."""
        current = self._secrets_dir / _CURRENT_LINK
        return {file.target: str(current / path) for path, file in _index_by_path(files).items()}

    def switch(self, files: Sequence[TaskFile]) -> None:
        """Switch to these files, unless they equal the current ones.

        The replaced generation stays until the next switch, so that its readers can finish.
        """
        files_by_path = _index_by_path(files)
        generation = _read_generation(self._secrets_dir / _CURRENT_LINK)
        current = self._secrets_dir / _format_generation(generation)
        if all(
            (current / path).read_bytes() == file.content for path, file in files_by_path.items()
        ):
            return
        # Remove the previous generation, and any partial next generation left by a crash.
        for unused in (generation - 1, generation + 1):
            if (directory := self._secrets_dir / _format_generation(unused)).exists():
                shutil.rmtree(directory)
        self._publish(generation + 1, files_by_path)

    def remove_previous(self) -> None:
        """Delete the generation that the last switch has replaced."""
        generation = _read_generation(self._secrets_dir / _CURRENT_LINK)
        if (directory := self._secrets_dir / _format_generation(generation - 1)).exists():
            shutil.rmtree(directory)

    def find_pending_generation(self) -> int | None:
        """Return the current generation if the task has not been notified of it."""
        generation = _read_generation(self._secrets_dir / _CURRENT_LINK)
        return None if generation == _read_generation(self._notified_link) else generation

    def mark_notified(self, generation: int) -> None:
        """Record that the task was notified of a generation."""
        self._replace_link(self._notified_link, generation)

    def _publish(self, generation: int, files_by_path: dict[PurePosixPath, TaskFile]) -> None:
        directory = self._secrets_dir / _format_generation(generation)
        for parent in sorted({parent for path in files_by_path for parent in path.parents}):
            self._make_directory(directory / parent)
        for path, file in files_by_path.items():
            write_file(directory / path, file, self._id_maps)
        self._replace_link(self._secrets_dir / _CURRENT_LINK, generation)

    def _replace_link(self, link: Path, generation: int) -> None:
        temporary = self._root / "next"
        temporary.unlink(missing_ok=True)
        self._make_link(temporary, _format_generation(generation))
        temporary.replace(link)

    def _make_link(self, link: Path, target: str) -> None:
        link.symlink_to(target)
        os.lchown(link, *_to_host_ids(0, 0, self._id_maps))

    def _make_directory(self, path: Path) -> None:
        path.mkdir()
        os.chown(path, *_to_host_ids(0, 0, self._id_maps))
        path.chmod(0o755)


def write_file(path: Path, file: TaskFile, id_maps: IdMaps | None) -> None:
    """Create a file with its owner and mode; `id_maps` maps the owner to the host's ids."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    with open(descriptor, "wb") as out:
        out.write(file.content)
        os.fchown(descriptor, *_to_host_ids(file.uid, file.gid, id_maps))
        os.fchmod(descriptor, file.mode)


def _to_host_ids(uid: int, gid: int, id_maps: IdMaps | None) -> tuple[int, int]:
    return id_maps.to_host(uid, gid) if id_maps else (uid, gid)


def _index_by_path(files: Sequence[TaskFile]) -> dict[PurePosixPath, TaskFile]:
    """Return the files, keyed by their path within a generation."""
    files_by_path = {}
    for file in files:
        mount, rest = split_target(file.target)
        files_by_path[PurePosixPath(rest if mount else _EXTERNAL_DIR + rest)] = file
    return files_by_path


def _format_generation(generation: int) -> str:
    return f"{RESERVED_PREFIX}{generation}"


def _read_generation(link: Path) -> int:
    return int(link.readlink().name.removeprefix(RESERVED_PREFIX))
