"""Resolve the source paths of a COPY or a mount, with wildcards, to files and directories.

Paths are resolved as if the tree's root were /. Symlinks inside a matched directory are never
followed. The worker process imports this module, so its imports must stay fast.
"""

from __future__ import annotations

import errno
import os
import posixpath

from engine.adapters.openat2 import open_in_root, open_regular_file

TYPE_CHECKING = False  # importing typing and re2 would slow down the worker process
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from skep.api.patterns.path_patterns import PathPatterns

DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
READ_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY
MAX_DEPTH = 400
_PIVOT = "/./"  # `COPY --parents` keeps only the directories after this marker
_NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})


class MissingPath(Exception):
    """A source path without wildcards does not exist."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path


class PathFilter:
    """Selects entries below a directory, by their paths relative to it.

    If `include` is None, everything is included. `prefix` holds the leading directories that all
    included paths share.
    """

    __slots__ = ("_exclude", "_include", "_prefix", "includes_all")

    def __init__(
        self,
        include: PathPatterns | None = None,
        exclude: PathPatterns | None = None,
        prefix: Sequence[str] = (),
    ) -> None:
        self._include = include
        self._exclude = exclude
        self._prefix = prefix
        self.includes_all = include is None and exclude is None

    def includes(self, path: str) -> bool:
        """Return whether the entry itself is included."""
        if self._include is not None and not self._include.matches(path):
            return False
        return self._exclude is None or not self._exclude.matches(path)

    def may_include_children(self, path: str) -> bool:
        """Return whether a directory may contain an included entry."""
        if self._exclude is not None and self._exclude.matches(path):
            return self._exclude.has_exceptions
        parts = path.split("/")
        return all(part == expected for part, expected in zip(parts, self._prefix, strict=False))


_NO_FILTER = PathFilter()


class SourceMatch:
    """A matched file or directory: its path in the tree, and the name of its copy.

    For a directory, `filter` selects the entries to copy.
    """

    __slots__ = ("filter", "name", "path")

    def __init__(self, path: str, name: str, path_filter: PathFilter) -> None:
        self.path = path
        self.name = name
        self.filter = path_filter


def select_sources(
    root: int, paths: Sequence[str], exclude: Sequence[str] = (), *, keeps_parents: bool = False
) -> list[SourceMatch]:
    """Resolve source paths in the tree `root`, in order.

    Errors:  MissingPath, InvalidArgument (a malformed pattern), OSError.
    """
    exclude_patterns = None
    if exclude:
        from skep.api.patterns.path_patterns import PathPatterns  # noqa: PLC0415 lazy

        exclude_patterns = PathPatterns(exclude) or None
    matches: list[SourceMatch] = []
    for path in paths:
        matches += (
            _select_with_parents(root, path, exclude_patterns)
            if keeps_parents
            else _select(root, path, exclude_patterns)
        )
    return matches


def open_source(root: int, path: str, flags: int) -> int:
    """Open a path, resolving symlinks inside the tree. Errors: MissingPath, OSError."""
    fd = _open_if_exists(lambda: open_in_root(root, path, flags))
    if fd is None:
        raise MissingPath(path)
    return fd


def read_small_file(root: int, path: str, max_bytes: int) -> bytes | None:
    """Return the first `max_bytes` of a file, None if it is missing. Errors: OSError."""
    fd = _open_if_exists(lambda: open_regular_file(root, path))
    if fd is None:
        return None
    try:
        return os.read(fd, min(os.fstat(fd).st_size, max_bytes))
    finally:
        os.close(fd)


def _open_if_exists(open_path: Callable[[], int | None]) -> int | None:
    """Return the descriptor that `open_path` opens, or None if its path is missing."""
    try:
        return open_path()
    except OSError as error:
        if error.errno in _NOT_FOUND_ERRNOS:
            return None
        raise


def _select(root: int, path: str, exclude: PathPatterns | None) -> Iterator[SourceMatch]:
    path_filter = PathFilter(exclude=exclude) if exclude else _NO_FILTER
    normalized = posixpath.normpath("/" + path.lstrip("/"))
    if not _is_pattern(normalized):
        name = _unescape(normalized)
        os.close(open_source(root, name, os.O_PATH))
        yield SourceMatch(name, posixpath.basename(name), path_filter)
        return
    for match in _glob(root, normalized):
        name = posixpath.basename(match)
        if exclude is None or not exclude.matches(name):
            yield SourceMatch(match, name, path_filter)


def _select_with_parents(
    root: int, path: str, exclude: PathPatterns | None
) -> Iterator[SourceMatch]:
    """Yield the base directories for `--parents`: the root, or the part before `/./`."""
    from skep.api.patterns.path_patterns import PathPatterns  # noqa: PLC0415 lazy

    parent, pivot, rest = path.partition(_PIVOT)
    if not pivot:
        parent, rest = "/", path
    normalized = posixpath.normpath("/" + rest.lstrip("/"))[1:]
    if normalized and not _is_pattern(parent) and not _is_pattern(normalized):
        full_path = posixpath.join(posixpath.normpath("/" + parent.lstrip("/")), normalized)
        os.close(open_source(root, _unescape(full_path), os.O_PATH))
    prefix = []
    for part in normalized.split("/")[:-1]:
        if _is_pattern(part):
            break
        prefix.append(_unescape(part))
    path_filter = PathFilter(PathPatterns([normalized]) if normalized else None, exclude, prefix)
    for match in _select(root, parent, None):
        yield SourceMatch(match.path, match.name, path_filter)


def _glob(root: int, pattern: str) -> list[str]:
    """Return the paths that match a pattern, sorted by name."""
    from skep.api.patterns.wildcards import Regex, translate_to_regex  # noqa: PLC0415 lazy

    parts = pattern.strip("/").split("/")
    paths = ["/"]
    while parts and not _is_pattern(parts[0]):
        paths = [posixpath.join(paths[0], _unescape(parts.pop(0)))]
    for index, part in enumerate(parts):
        regex = Regex(translate_to_regex(part))
        is_last = index == len(parts) - 1
        paths = [
            posixpath.join(parent, name)
            for parent in paths
            for name, is_directory in _list_directory(root, parent)
            if (is_last or is_directory) and regex.matches(name)
        ]
    return paths


def _list_directory(root: int, path: str) -> list[tuple[str, bool]]:
    """Return (name, is a directory) for each entry, or nothing if the path is not a directory."""
    fd = _open_if_exists(lambda: open_in_root(root, path, os.O_RDONLY | os.O_DIRECTORY))
    if fd is None:
        return []
    try:
        with os.scandir(fd) as entries:
            return sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries)
    finally:
        os.close(fd)


def _is_pattern(text: str) -> bool:
    if not any(char in text for char in "*?[\\"):
        return False
    from skep.api.patterns.wildcards import has_wildcards  # noqa: PLC0415 lazy

    return has_wildcards(text)


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    from skep.api.patterns.wildcards import unescape  # noqa: PLC0415 lazy

    return unescape(text)
