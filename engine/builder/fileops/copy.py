"""Copy picked files into a new layer, with the rules of COPY.

A file that a layer can share is linked, not copied: that takes a fifth of the time, and no space.
Helper processes load this file.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.openat2 import open_directly
from engine.adapters.tree_copy import copy_content
from engine.builder.fileops.layer_directory import Place, Refused, Way
from engine.builder.fileops.select_sources import DIRECTORY, MAX_DEPTH, READ, Pick, Rules, open_pick
from engine.builder.fileops.xattrs import CAPABILITY, attributes, set_attribute
from engine.core.runtime.file_capabilities import capability_to_host

TYPE_CHECKING = False  # the module typing costs a process milliseconds
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from engine.builder.fileops.core.chmod import ModeChange
    from engine.core.runtime.id_maps import IdMaps

_CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_ABSENT = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_UNSHARED = frozenset({errno.EXDEV, errno.EMLINK, errno.EPERM, errno.ENOTSUP})


class Look:
    """What copied files look like: `owner` and `mode` None keep a file's own.

    With `ids`, an owner that their user namespace has no number for is its root.
    """

    __slots__ = ("_ids", "_mode", "_owner", "keeps_all")

    def __init__(
        self, owner: tuple[int, int] | None, mode: ModeChange | None, ids: IdMaps | None
    ) -> None:
        self._owner = owner
        self._mode = mode
        self._ids = ids
        self.keeps_all = owner is None and mode is None and ids is None

    @property
    def new_owner(self) -> tuple[int, int]:
        """The owner of directories that no source has."""
        return self._owner or (self._ids.root if self._ids else (0, 0))

    @property
    def takes_group(self) -> bool:
        """Whether such directories have the group that one with a set-group-id bit passes on."""
        return self._owner is None

    def owner(self, found: os.stat_result) -> tuple[int, int]:
        """Return the owner of a copy."""
        owner = found.st_uid, found.st_gid
        if self._owner is not None:
            return self._owner
        if self._ids and None in {
            self._ids.users.to_container(owner[0]),
            self._ids.groups.to_container(owner[1]),
        }:
            return self._ids.root
        return owner

    def mode(self, found: os.stat_result) -> int:
        """Return the permission bits of a copy."""
        mode = stat.S_IMODE(found.st_mode)
        if self._mode is None or stat.S_ISLNK(found.st_mode):
            return mode
        return self._mode.apply(mode, is_directory=stat.S_ISDIR(found.st_mode))

    def is_kept(self, found: os.stat_result) -> bool:
        """Tell whether a copy looks as its source."""
        return self.owner(found) == (found.st_uid, found.st_gid) and self.mode(
            found
        ) == stat.S_IMODE(found.st_mode)

    def dress(self, source: int, target: int, found: os.stat_result) -> None:
        """Give an open copy its owner, attributes, mode and times.

        In this order: a change of owner drops capabilities (an attribute) and set-user-id.
        """
        os.fchown(target, *self.owner(found))
        for name, value in attributes(source).items():
            if name == CAPABILITY and self._ids:
                value = capability_to_host(value, self._ids.root[0])  # noqa: PLW2901
            set_attribute(target, name, value)
        os.fchmod(target, self.mode(found))
        os.utime(target, ns=(found.st_atime_ns, found.st_mtime_ns))


class Source:
    """A directory to copy from: `view` to list it, `shared` where its files may be linked from."""

    __slots__ = ("shared", "view")

    def __init__(self, view: int, shared: Sequence[int]) -> None:
        self.view = view
        self.shared = shared

    @classmethod
    def at(cls, tree: Source, path: str) -> Source:
        """Return the directory at a path without links; to be closed."""
        return cls(*_opened(tree, lambda each: open_directly(each, path, DIRECTORY)))

    def enter(self, name: str) -> Source:
        """Return the directory of a name; to be closed."""
        return Source(*_opened(self, lambda each: os.open(name, DIRECTORY, dir_fd=each)))

    def open(self, name: str) -> int:
        """Open a file, where it is itself if that is known: only there it may share its blocks."""
        for layer in self.shared:
            try:
                return os.open(name, READ, dir_fd=layer)
            except FileNotFoundError:
                continue
        return os.open(name, READ, dir_fd=self.view)

    def close(self) -> None:
        """Close the directory."""
        for opened in (self.view, *self.shared):
            os.close(opened)


class Copier:
    """Copies picks of trees into the tree whose root is `top`."""

    def __init__(self, top: Place, look: Look) -> None:
        self._top = top
        self._look = look
        self._copied: dict[tuple[int, int], str] = {}

    def copy(self, tree: Source, pick: Pick, destination: str) -> None:
        """Copy a file, or what is in a directory. Errors: MissingPath, Refused, OSError."""
        opened = open_pick(tree.view, pick.path, os.O_PATH)
        try:
            found = os.fstat(opened)
            place = os.readlink(f"/proc/self/fd/{opened}")
        finally:
            os.close(opened)
        # Links of the tree may have led elsewhere in it.
        path = "." + place.removeprefix(os.readlink(f"/proc/self/fd/{tree.view}").rstrip("/"))
        way = Way(self._top, destination)
        try:
            if stat.S_ISDIR(found.st_mode):
                self._content(Source.at(tree, path), way, pick.rules, found)
            else:
                above, _, name = path.rpartition("/")
                self._file(Source.at(tree, above), name, way, pick.name, destination, found)
        finally:
            way.close()

    def make(self, path: str, like: os.stat_result | None) -> str:
        """Make a directory if it is missing; return where it is, without links.

        `like` has the times for new ones, None for the present.
        """
        way = Way(self._top, path)
        try:
            return self._made(way, way.missing, like and _times(like)).path
        finally:
            way.close()

    def _made(self, way: Way, names: list[str], times: tuple[int, int] | None) -> Place:
        look = self._look
        return way.make(names, look.new_owner, times, takes_group=look.takes_group)

    def _content(self, source: Source, way: Way, rules: Rules, found: os.stat_result) -> None:
        try:
            target = self._made(way, way.missing, _times(found))
            target.times = _times(found)  # one that was there, too, as BuildKit does
            self._fill(source, target, rules, "", 0)
        finally:
            source.close()

    def _file(
        self,
        source: Source,
        name: str,
        way: Way,
        new_name: str,
        destination: str,
        found: os.stat_result,
    ) -> None:
        try:
            missing = way.missing
            if missing and not destination.endswith("/"):
                missing, new_name = missing[:-1], missing[-1]
            target = self._made(way, missing, _times(found))
            self._leaf(source, name, found, target, new_name)
        finally:
            source.close()

    def _fill(self, source: Source, target: Place, rules: Rules, path: str, depth: int) -> None:
        """Copy what rules take of a directory; `path` is what they know it by."""
        if depth > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories nest too deep", path[:200])
        below = []
        with os.scandir(source.view) as items:
            for item in items:
                if item.is_dir(follow_symlinks=False):
                    below.append(item.name)
                elif rules.takes_all or rules.takes(path + item.name):
                    is_plain = item.is_file(follow_symlinks=False) or item.is_symlink()
                    self._entry(source, item, target, may_link=is_plain and self._look.keeps_all)
        for name in below:
            is_taken = rules.takes_all or rules.takes(path + name)
            if is_taken or rules.may_take_below(path + name):
                self._directory(source, name, target, rules, path, depth, is_taken=is_taken)

    def _entry(
        self, source: Source, item: os.DirEntry[str], target: Place, *, may_link: bool
    ) -> None:
        """Copy an entry that is no directory; one that is kept as it is needs no status."""
        if may_link and source.shared:
            self._make_room(target, item.name)
            if _link(source, item.name, target.make(), item.name):
                return
        self._leaf(source, item.name, item.stat(follow_symlinks=False), target, item.name)

    def _directory(
        self,
        source: Source,
        name: str,
        target: Place,
        rules: Rules,
        path: str,
        depth: int,
        *,
        is_taken: bool,
    ) -> None:
        existing = target.look(name)
        if existing is not None and not stat.S_ISDIR(existing.st_mode):
            if not is_taken:
                return
            raise Refused(f"cannot copy to non-directory: {target.path.rstrip('/')}/{name}")
        inner = source.enter(name)
        place = target.enter(name) if existing else target.future(name)
        try:
            if is_taken:
                place.make()
            self._fill(inner, place, rules, f"{path}{name}/", depth + 1)
            if place.upper >= 0:
                found = os.fstat(inner.view)
                self._look.dress(inner.view, place.upper, found)
                place.times = _times(found)
        finally:
            place.close()
            inner.close()

    def _leaf(
        self, source: Source, name: str, found: os.stat_result, target: Place, new_name: str
    ) -> None:
        """Copy something that is no directory; sockets are left out, as tar does."""
        kind = stat.S_IFMT(found.st_mode)
        if kind == stat.S_IFSOCK:
            return
        if kind == stat.S_IFCHR and found.st_rdev == 0:
            raise Refused(f"{name}: a device 0:0 cannot be in a layer")
        self._make_room(target, new_name)
        directory = target.make()
        if source.shared and self._look.is_kept(found) and _link(source, name, directory, new_name):
            return
        if found.st_nlink > 1 and self._link_again(found, target, new_name):
            return
        if kind == stat.S_IFREG:
            self._regular(source, name, directory, new_name)
        else:
            self._special(source.view, name, found, directory, new_name)

    def _make_room(self, target: Place, name: str) -> None:
        existing = target.look(name)
        if existing is not None and stat.S_ISDIR(existing.st_mode):
            path = f"{target.path.rstrip('/')}/{name}"
            raise Refused(f"cannot replace to directory {path} with file")
        target.clear(name)

    def _link_again(self, found: os.stat_result, target: Place, name: str) -> bool:
        """Link to the copy that a file with several names has got; False if this is the first."""
        identity = found.st_dev, found.st_ino
        path = f"{target.path.rstrip('/')}/{name}"
        first = self._copied.setdefault(identity, path)
        if first == path:
            return False
        os.link(
            f".{first}", name, src_dir_fd=self._top.upper, dst_dir_fd=target.upper,
            follow_symlinks=False,
        )  # fmt: skip
        return True

    def _regular(self, source: Source, name: str, directory: int, new_name: str) -> None:
        read = source.open(name)
        try:
            write = os.open(new_name, _CREATE, 0o600, dir_fd=directory)
            try:
                found = os.fstat(read)
                copy_content(read, write, found)
                self._look.dress(read, write, found)
            finally:
                os.close(write)
        finally:
            os.close(read)

    def _special(
        self, parent: int, name: str, found: os.stat_result, directory: int, new_name: str
    ) -> None:
        if stat.S_ISLNK(found.st_mode):
            os.symlink(os.readlink(name, dir_fd=parent), new_name, dir_fd=directory)
        else:
            kind = stat.S_IFMT(found.st_mode)
            os.mknod(new_name, kind | 0o600, found.st_rdev, dir_fd=directory)
            os.chmod(new_name, self._look.mode(found), dir_fd=directory)
        os.chown(new_name, *self._look.owner(found), dir_fd=directory, follow_symlinks=False)
        os.utime(new_name, ns=_times(found), dir_fd=directory, follow_symlinks=False)


def _opened(source: Source, open_: Callable[[int], int]) -> tuple[int, list[int]]:
    """Open a directory in the view, and in the layers that have it."""
    view = open_(source.view)
    shared = []
    for layer in source.shared:
        try:
            shared.append(open_(layer))
        except OSError as error:
            if error.errno not in _ABSENT:
                os.close(view)
                raise
    return view, shared


def _link(source: Source, name: str, directory: int, new_name: str) -> bool:
    """Let a new layer share a file; False if it cannot."""
    for layer in source.shared:
        try:
            os.link(name, new_name, src_dir_fd=layer, dst_dir_fd=directory, follow_symlinks=False)
        except FileNotFoundError:
            continue
        except OSError as error:
            if error.errno in _UNSHARED:
                return False
            raise
        return True
    return False


def _times(found: os.stat_result) -> tuple[int, int]:
    return found.st_atime_ns, found.st_mtime_ns
