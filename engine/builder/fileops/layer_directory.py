"""A directory of the tree that a new layer makes together with what is below it.

The layer is written as overlayfs would write it: a directory that is only below is made in the
layer with the attributes it has there, before something is put into it. Nobody else works in the
layer meanwhile. Helper processes load this file.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.builder.fileops.select_sources import DIRECTORY, MAX_DEPTH
from engine.builder.fileops.xattrs import attributes, set_attribute

_NONE = -1
_MAX_LINKS = 40
_MADE = 0o755
_OPAQUE = "trusted.overlay.opaque"


class Refused(Exception):
    """The tree has something where a copy needs something else; the text says what."""


class Place:
    """One directory; `upper` is it in the layer, `below` under the layer, -1 where it is not there.

    `times` (of access and change, in ns) are those that it has once it is closed.
    """

    __slots__ = ("_is_new", "above", "below", "name", "times", "upper")

    def __init__(
        self,
        above: Place | None,
        name: str,
        upper: int,
        below: int,
        times: tuple[int, int] | None = None,
        *,
        is_new: bool = False,
    ) -> None:
        self.above = above
        self.name = name
        self.upper = upper
        self.below = below
        self.times = times
        self._is_new = is_new

    @classmethod
    def top(cls, upper: int, below: int) -> Place:
        """Return the root of a tree, from open directories; an empty layer gets its looks."""
        if below != _NONE and not os.listdir(upper):
            inherit(below, upper)
        found = os.fstat(upper)
        return cls(
            None, "", os.dup(upper), os.dup(below) if below != _NONE else _NONE, _times(found)
        )

    @property
    def path(self) -> str:
        """The path from the root, for messages."""
        return f"{self.above.path.rstrip('/')}/{self.name}" if self.above else "/"

    def look(self, name: str) -> os.stat_result | None:
        """Return the status of an entry, None if there is none."""
        if self._is_new:
            return None
        for directory in (self.upper, self.below):
            if directory != _NONE:
                try:
                    found = os.stat(name, dir_fd=directory, follow_symlinks=False)
                except FileNotFoundError:
                    continue
                return None if _is_whiteout(found) else found
        return None

    def read_link(self, name: str) -> str:
        """Return where a link leads to."""
        try:
            return (
                os.readlink(name, dir_fd=self.upper) if self.upper != _NONE else self._below(name)
            )
        except FileNotFoundError:
            return self._below(name)

    def enter(self, name: str) -> Place:
        """Return a directory that is there; to be closed."""
        upper = _opened(name, self.upper)
        below = _NONE if upper != _NONE and _is_opaque(upper) else _opened(name, self.below)
        found = os.fstat(upper if upper != _NONE else below)
        return Place(self, name, upper, below, _times(found))

    def future(self, name: str) -> Place:
        """Return a directory that is not there, and is made once something is put into it."""
        return Place(self, name, _NONE, _NONE, is_new=True)

    def make(self) -> int:
        """Return the open directory in the layer, made if need be, with those above it."""
        if self.upper == _NONE:
            assert self.above is not None
            parent = self.above.make()
            hides = self._is_new and self.above.clear(self.name)
            os.mkdir(self.name, 0o700, dir_fd=parent)
            self.upper = os.open(self.name, DIRECTORY, dir_fd=parent)
            if hides:
                os.setxattr(self.upper, _OPAQUE, b"y")
            if self.below != _NONE:
                inherit(self.below, self.upper)
        return self.upper

    def clear(self, name: str) -> bool:
        """Delete what the layer itself has at a name, which is no directory; True if it had."""
        if self.upper == _NONE or self._is_new:
            return False
        try:
            os.unlink(name, dir_fd=self.upper)
        except FileNotFoundError:
            return False
        return True

    def close(self) -> None:
        """Set the times and close the directory; those above it stay open."""
        if self.upper != _NONE:
            if self.times is not None:
                os.utime(self.upper, ns=self.times)
            os.close(self.upper)
        if self.below != _NONE:
            os.close(self.below)

    def _below(self, name: str) -> str:
        return os.readlink(name, dir_fd=self.below)


class Way:
    """The directories from the root to where a path leads, links followed inside the tree.

    `missing` are the names behind the last directory: not there, or there and no directory.
    """

    def __init__(self, top: Place, path: str) -> None:
        """Go as far as there are directories. Errors: Refused, OSError."""
        self._top = top
        self._entered: list[Place] = []
        self.end = top
        self.missing: list[str] = []
        try:
            self._go(path)
        except BaseException:
            self.close()
            raise

    def make(
        self,
        names: list[str],
        owner: tuple[int, int],
        times: tuple[int, int] | None,
        *,
        takes_group: bool = False,
    ) -> Place:
        """Make missing directories at the end, mode 0755; return the last. Errors: Refused.

        A set-group-id bit goes on from above, and with `takes_group` so does the group.
        """
        for name in names:
            if self.end.look(name) is not None:
                raise Refused(f"cannot copy to non-directory: {self.end.path.rstrip('/')}/{name}")
            made = self.end.future(name)
            self._entered.append(made)
            opened = made.make()
            passed_on = os.fstat(opened).st_mode & stat.S_ISGID  # as by any mkdir
            os.fchown(opened, owner[0], -1 if passed_on and takes_group else owner[1])
            os.fchmod(opened, _MADE | passed_on)
            made.times = times
            self.end = made
        return self.end

    def close(self) -> None:
        """Close all directories but the root, the innermost first."""
        while self._entered:
            self._entered.pop().close()

    def _go(self, path: str) -> None:
        parts = path.split("/")[::-1]
        links = 0
        while parts:
            part = parts.pop()
            if part in {"", "."}:
                continue
            if part == "..":
                self._up()
                continue
            found = None if self.missing else self.end.look(part)
            if found is None:
                self.missing.append(part)
            elif stat.S_ISLNK(found.st_mode):
                links += 1
                if links > _MAX_LINKS:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
                target = self.end.read_link(part)
                if target.startswith("/"):
                    self.end = self._top
                parts += target.split("/")[::-1]
            elif stat.S_ISDIR(found.st_mode):
                self._enter(part)
            elif any(each not in {"", "."} for each in parts):
                raise Refused(f"{self.end.path.rstrip('/')}/{part}: not a directory")
            else:
                self.missing.append(part)

    def _up(self) -> None:
        if self.missing:
            self.missing.pop()
        else:
            self.end = self.end.above or self.end

    def _enter(self, name: str) -> None:
        if len(self._entered) > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories nest too deep", name)
        self.end = self.end.enter(name)
        self._entered.append(self.end)


def inherit(source: int, target: int) -> None:
    """Give an open directory the owner, attributes, mode and times of another."""
    found = os.fstat(source)
    os.fchown(target, found.st_uid, found.st_gid)
    for name, value in attributes(source).items():
        set_attribute(target, name, value)
    os.fchmod(target, stat.S_IMODE(found.st_mode))
    os.utime(target, ns=_times(found))


def _times(found: os.stat_result) -> tuple[int, int]:
    return found.st_atime_ns, found.st_mtime_ns


def _opened(name: str, parent: int) -> int:
    """Open a directory, -1 if there is none."""
    if parent == _NONE:
        return _NONE
    try:
        return os.open(name, DIRECTORY, dir_fd=parent)
    except (FileNotFoundError, NotADirectoryError):
        return _NONE
    except OSError as error:
        if error.errno == errno.ELOOP:  # a link
            return _NONE
        raise


def _is_whiteout(found: os.stat_result) -> bool:
    return stat.S_ISCHR(found.st_mode) and found.st_rdev == 0


def _is_opaque(directory: int) -> bool:
    try:
        return os.getxattr(directory, _OPAQUE) == b"y"
    except OSError:
        return False
