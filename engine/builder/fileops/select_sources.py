"""What a COPY or a mount reads of a tree: paths with wildcards as files and directories found.

Everything is opened as if the tree's root were /, and no link in a directory is followed on the
way down. Helper processes load this file.
"""

from __future__ import annotations

import errno
import os
import posixpath
import stat

from engine.adapters.openat2 import open_in_root

TYPE_CHECKING = False  # the modules typing and re2 cost a process milliseconds
if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from engine.builder.dockerfile.path_patterns import PathPatterns

DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
READ = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY
MAX_DEPTH = 400
_PIVOT = "/./"
_ABSENT = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})


class MissingPath(Exception):
    """A path without wildcards that the tree does not have."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path


class Rules:
    """Which entries below a directory are taken; paths are relative to it.

    `include` None takes all. `lead` are the directories that everything included is in.
    """

    __slots__ = ("_exclude", "_include", "_lead", "takes_all")

    def __init__(
        self,
        include: PathPatterns | None = None,
        exclude: PathPatterns | None = None,
        lead: Sequence[str] = (),
    ) -> None:
        self._include = include
        self._exclude = exclude
        self._lead = lead
        self.takes_all = include is None and exclude is None

    def takes(self, path: str) -> bool:
        """Tell whether an entry is taken itself."""
        if self._include is not None and not self._include.matches(path):
            return False
        return self._exclude is None or not self._exclude.matches(path)

    def may_take_below(self, path: str) -> bool:
        """Tell whether something in a directory may be taken."""
        if self._exclude is not None and self._exclude.matches(path):
            return self._exclude.has_exceptions
        parts = path.split("/")
        return all(one == other for one, other in zip(parts, self._lead, strict=False))


ALL = Rules()


class Pick:
    """A file or directory that was found: its path in the tree and the name that it is copied by.

    Of a directory the content is meant, as far as the rules take it.
    """

    __slots__ = ("name", "path", "rules")

    def __init__(self, path: str, name: str, rules: Rules) -> None:
        self.path = path
        self.name = name
        self.rules = rules


def find(
    root: int, paths: Sequence[str], exclude: Sequence[str] = (), *, keeps_parents: bool = False
) -> list[Pick]:
    """Return what paths mean in the tree `root`, in their order.

    Errors:  MissingPath, InvalidArgument (a malformed pattern), OSError.
    """
    patterns = None
    if exclude:
        from engine.builder.dockerfile.path_patterns import PathPatterns  # noqa: PLC0415 rare

        patterns = PathPatterns(exclude) or None
    found: list[Pick] = []
    for path in paths:
        found += (
            _with_parents(root, path, patterns) if keeps_parents else _plain(root, path, patterns)
        )
    return found


def open_pick(root: int, path: str, flags: int) -> int:
    """Open what a path means, links followed inside the tree. Errors: MissingPath, OSError."""
    try:
        return open_in_root(root, path, flags)
    except OSError as error:
        if error.errno in _ABSENT:
            raise MissingPath(path) from None
        raise


def read_small(root: int, path: str, limit: int) -> bytes | None:
    """Return the first `limit` bytes of a file, None where there is none. Errors: OSError."""
    try:
        opened = open_pick(root, path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except MissingPath:
        return None
    try:
        found = os.fstat(opened)
        if not stat.S_ISREG(found.st_mode):
            return None
        return os.read(opened, min(found.st_size, limit))
    finally:
        os.close(opened)


def _plain(root: int, path: str, exclude: PathPatterns | None) -> Iterator[Pick]:
    rules = Rules(exclude=exclude) if exclude else ALL
    clean = posixpath.normpath("/" + path.lstrip("/"))
    if not _is_pattern(clean):
        name = _meant(clean)
        os.close(open_pick(root, name, os.O_PATH))
        yield Pick(name, posixpath.basename(name), rules)
        return
    for match in _matches(root, clean):
        name = posixpath.basename(match)
        if exclude is None or not exclude.matches(name):
            yield Pick(match, name, rules)


def _with_parents(root: int, path: str, exclude: PathPatterns | None) -> Iterator[Pick]:
    """Yield the directories that the kept parents begin in: the root, or what `/./` ends."""
    from engine.builder.dockerfile.path_patterns import PathPatterns  # noqa: PLC0415 rare

    above, pivot, rest = path.partition(_PIVOT)
    if not pivot:
        above, rest = "/", path
    clean = posixpath.normpath("/" + rest.lstrip("/"))[1:]
    if clean and not _is_pattern(above) and not _is_pattern(clean):
        whole = posixpath.join(posixpath.normpath("/" + above.lstrip("/")), clean)
        os.close(open_pick(root, _meant(whole), os.O_PATH))
    lead = []
    for part in clean.split("/")[:-1]:
        if _is_pattern(part):
            break
        lead.append(_meant(part))
    rules = Rules(PathPatterns([clean]) if clean else None, exclude, lead)
    for pick in _plain(root, above, None):
        yield Pick(pick.path, pick.name, rules)


def _matches(root: int, pattern: str) -> list[str]:
    """Return the paths that a pattern matches, in the order of their names."""
    from engine.builder.dockerfile.wildcards import Regex, translate  # noqa: PLC0415 rare

    parts = pattern.strip("/").split("/")
    found = ["/"]
    while parts and not _is_pattern(parts[0]):
        found = [posixpath.join(found[0], _meant(parts.pop(0)))]
    for at, part in enumerate(parts):
        expression = Regex(translate(part))
        is_last = at == len(parts) - 1
        found = [
            posixpath.join(above, name)
            for above in found
            for name, is_directory in _names(root, above)
            if (is_last or is_directory) and expression.matches(name)
        ]
    return found


def _names(root: int, path: str) -> list[tuple[str, bool]]:
    """Return what a directory holds; nothing if it is none."""
    try:
        opened = open_in_root(root, path, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        if error.errno in _ABSENT:
            return []
        raise
    try:
        with os.scandir(opened) as entries:
            return sorted((each.name, each.is_dir(follow_symlinks=False)) for each in entries)
    finally:
        os.close(opened)


def _is_pattern(text: str) -> bool:
    if not any(letter in text for letter in "*?[\\"):
        return False
    from engine.builder.dockerfile.wildcards import has_wildcards  # noqa: PLC0415 rare

    return has_wildcards(text)


def _meant(text: str) -> str:
    if "\\" not in text:
        return text
    from engine.builder.dockerfile.wildcards import unescape  # noqa: PLC0415 rare

    return unescape(text)
