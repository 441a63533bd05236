"""Trees for tests of a build's files: a context, what is below a layer, and the layer itself."""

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
from engine.core.runtime.id_maps import IdMaps
from process.linux import mount

PASSWD = "root:x:0:0::/:\nweb:x:33:44::/:\n"


def write_files(root: Path, files: Mapping[str, str | None]) -> Path:
    """Make files with contents; None makes a directory, `->TARGET` a link."""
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
    """A context to copy from, a tree to copy into, and `copy` as a COPY in a Dockerfile."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.context = write_files(root / "context", {})
        self.below = write_files(
            root / "below", {"etc/passwd": PASSWD, "etc/group": "staff:x:50:\n"}
        )
        self.upper = root / "step" / "upper"
        self.upper.mkdir(parents=True)
        self.files = FileOps(root / "memory")
        self.ids: IdMaps | None = None

    async def copy(
        self,
        *words: str,
        source: Source | None = None,
        shared: bool = True,
        below: bool = True,
        **options: object,
    ) -> None:
        """Copy what the words say, the last one being the destination."""
        *paths, destination = words
        action = CopyFiles(
            parts=(CopyPart(source=source or LocalFiles("context"), paths=tuple(paths)),),
            destination=destination,
            **options,  # type: ignore[arg-type]
        )
        tree = FileTree(self.context, (self.context,) if shared else ())
        layer = NewLayer(self.upper, self.below if below else None)
        await self.files.copy([tree], action, layer, self.ids)

    async def digest(
        self, *paths: str, exclude: Sequence[str] = (), keeps_parents: bool = False
    ) -> str:
        """Digest paths of the context."""
        return await self.files.digest(
            FileTree(self.context, (self.context,)),
            CopyPart(source=LocalFiles("context"), paths=paths or ("/",)),
            exclude,
            keeps_parents=keeps_parents,
        )

    @contextmanager
    def merged(self) -> Iterator[Path]:
        """Show the layer over what is below it, as a container sees both."""
        place, work = self.root / "merged", self.root / "step" / "work"
        place.mkdir(exist_ok=True)
        work.mkdir(exist_ok=True)
        data = f"lowerdir={self.below},upperdir={self.upper},workdir={work}"
        mount("overlay", place, "overlay", 0, data)
        try:
            yield place
        finally:
            detach(place)


def listing(root: Path) -> dict[str, str]:
    """Return all files of a tree with their contents, links as `->TARGET`, directories as `/`."""
    found = {}
    for directory, folders, files in os.walk(root):
        for name in [*folders, *files]:
            path = Path(directory, name)
            kind = stat.S_IFMT(path.lstat().st_mode)
            text = "/" if kind == stat.S_IFDIR else ""
            if kind == stat.S_IFLNK:
                text = f"->{path.readlink()}"
            elif kind == stat.S_IFREG:
                text = path.read_text()
            found[str(path.relative_to(root))] = text
    return found


def mode_and_owner(path: Path) -> tuple[str, int, int]:
    """Return permission bits (octal), uid and gid."""
    found = path.lstat()
    return f"{stat.S_IMODE(found.st_mode):o}", found.st_uid, found.st_gid
