"""Directories for file operation tests: a context, a lower directory and an upper layer."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from engine.adapters.mounts import detach
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.files import FileOps
from engine.builder.plan.steps import CopyFiles, CopyPart, LocalFiles, Source
from engine.core.id_maps import IdMaps
from skep.process.linux import mount

PASSWD = "root:x:0:0::/:\nweb:x:33:44::/:\n"


def write_files(root: Path, files: Mapping[str, str | None]) -> Path:
    """Create files under `root`. None creates a directory, and `->TARGET` a symlink."""
    root.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if content is None:
            path.mkdir(exist_ok=True)
        elif content.startswith("->"):
            path.symlink_to(content.removeprefix("->"))
        else:
            path.write_text(content)
    return root


class FileOpsHarness:
    """Runs COPY from a context into a new layer on top of a lower directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.context = write_files(root / "context", {})
        self.lower = write_files(
            root / "below", {"etc/passwd": PASSWD, "etc/group": "staff:x:50:\n"}
        )
        self.upper = root / "step" / "upper"
        self.upper.mkdir(parents=True)
        self.files = FileOps(root / "memory")
        self.ids: IdMaps | None = None

    async def copy(
        self,
        *arguments: str,
        source: Source | None = None,
        shared: bool = True,
        lower: bool = True,
        **options: object,
    ) -> None:
        """Copy like the COPY instruction: the last argument is the destination."""
        *paths, destination = arguments
        action = CopyFiles(
            parts=(CopyPart(source=source or LocalFiles("context"), paths=tuple(paths)),),
            destination=destination,
            **options,  # type: ignore[arg-type]
        )
        tree = FileTree(self.context, (self.context,) if shared else ())
        layer = NewLayer(self.upper, self.lower if lower else None)
        await self.files.copy([tree], action, layer, self.ids)

    async def digest(
        self, *paths: str, exclude: Sequence[str] = (), keeps_parents: bool = False
    ) -> str:
        """Return the content hash of paths in the context."""
        return await self.files.digest(
            FileTree(self.context, (self.context,)),
            CopyPart(source=LocalFiles("context"), paths=paths or ("/",)),
            exclude,
            keeps_parents=keeps_parents,
        )

    @contextmanager
    def merged(self) -> Iterator[Path]:
        """Mount the layer over the lower directory, as a container would see them."""
        mount_point, work = self.root / "merged", self.root / "step" / "work"
        mount_point.mkdir(exist_ok=True)
        work.mkdir(exist_ok=True)
        data = f"lowerdir={self.lower},upperdir={self.upper},workdir={work}"
        mount("overlay", mount_point, "overlay", 0, data)
        try:
            yield mount_point
        finally:
            detach(mount_point)


def read_files(root: Path) -> dict[str, str]:
    """Map each path under `root` to its content: `->TARGET` for symlinks, `/` for directories."""
    contents = {}
    for directory, subdirectories, files in os.walk(root):
        for name in [*subdirectories, *files]:
            path = Path(directory, name)
            kind = stat.S_IFMT(path.lstat().st_mode)
            text = "/" if kind == stat.S_IFDIR else ""
            if kind == stat.S_IFLNK:
                text = f"->{path.readlink()}"
            elif kind == stat.S_IFREG:
                text = path.read_text()
            contents[str(path.relative_to(root))] = text
    return contents


def mode_and_owner(path: Path) -> tuple[str, int, int]:
    """Return permission bits (octal), uid and gid."""
    status = path.lstat()
    return f"{stat.S_IMODE(status.st_mode):o}", status.st_uid, status.st_gid
