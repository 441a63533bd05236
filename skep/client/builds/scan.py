"""List and hash the files of a local build context, as Docker's client would send them."""

from __future__ import annotations

import hashlib
import os
import stat
import sys
from collections.abc import Collection, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.patterns.path_patterns import PathPatterns
from skep.api.patterns.wildcards import BadPattern, Regex, has_wildcards, translate_to_regex
from skep.api.types.deploys.stack_builds import MAX_CONTEXT_FILES, ContextEntry, LocalContext
from skep.client.builds.hash_cache import HashCache
from skep.client.compose.core.builds import BuildDefinition

_Selector = tuple[str | Regex, ...]
"""The components of a used path that remain to be matched. () selects everything below."""

_EVERYTHING: Final[list[_Selector]] = [()]
_JUNCTION_TAG: Final = 0xA0000003  # Windows' IO_REPARSE_TAG_MOUNT_POINT


class _LinkInUsedPath(Exception):
    """A used path leads through a link, whose target may be anywhere in the context."""


class ContextScanner:
    """Scans one directory. Links are listed, and never followed.

    wanted:  the patterns by which the user has asked for files, which may be env files too.
    """

    def __init__(
        self, root: str, ignored: PathPatterns, definition: BuildDefinition, wanted: Collection[str]
    ) -> None:
        self._root = root
        self._ignored = ignored
        self._secret_paths = {os.path.realpath(path) for path in definition.secret_files}
        self._value_paths = {os.path.realpath(path) for path in definition.value_files}
        self._omits_value_files = definition.omits_value_files
        self._wanted = [pattern for pattern in wanted if pattern.rpartition("/")[2].strip("*.")]
        self._hashes = HashCache(root)
        self._count = 0
        self.warnings: list[str] = []

    def scan(self, name: str, paths: tuple[str, ...]) -> LocalContext:
        """Return the entries that `paths` select, or all for (). Errors: InvalidArgument."""
        self._count, self.warnings = 0, []
        try:
            selectors = [tuple(map(_compile, path.split("/"))) for path in paths]
            entries = [*self._walk(os.path.realpath(self._root), "", selectors or _EVERYTHING)]
        except (_LinkInUsedPath, BadPattern):
            return self.scan(name, ())
        except OSError as error:
            raise InvalidArgument(
                f"cannot read {error.filename or self._root} in the build context: "
                f"{error.strerror}; if the build does not need it, add it to .dockerignore"
            ) from error
        except RecursionError:
            raise InvalidArgument(
                f"the directories of {self._root} are nested too deeply"
            ) from None
        self._hashes.save()
        return LocalContext(name, entries, paths)

    def _walk(
        self, directory: str, prefix: str, selectors: Sequence[_Selector]
    ) -> Iterator[ContextEntry]:
        with os.scandir(directory) as listing:
            children = sorted(listing, key=lambda child: os.fsencode(child.name))
        selects_all = () in selectors
        for child in children:
            below = _EVERYTHING if selects_all else _advance(selectors, child.name)
            path = prefix + child.name
            is_ignored = bool(below) and self._ignored.matches(path)
            if not below or (is_ignored and not self._ignored.may_include_below(path)):
                continue
            status = child.stat(follow_symlinks=False)
            is_link = child.is_symlink() or getattr(status, "st_reparse_tag", 0) == _JUNCTION_TAG
            if stat.S_ISDIR(status.st_mode) and not is_link:
                entries = [*self._walk(child.path, f"{path}/", below)]
                if entries or (not is_ignored and () in below):
                    yield self._create_entry(path, stat.S_IFDIR, status, b"")
                    yield from entries
            elif is_ignored:
                continue
            elif is_link:
                if not selects_all:
                    raise _LinkInUsedPath
                target = os.readlink(child.path).replace(os.sep, "/")
                yield self._create_entry(path, stat.S_IFLNK, status, os.fsencode(target))
            elif () in below and self._is_sendable(child.path, path, status):
                digest = self._hashes.get(path, status) or _hash_file(child.path)
                self._hashes.put(path, status, digest)
                yield self._create_entry(path, stat.S_IFREG, status, digest)

    def _is_sendable(self, full_path: str, path: str, status: os.stat_result) -> bool:
        if full_path in self._secret_paths:
            reason = "it holds a secret"
        elif stat.S_ISREG(status.st_mode):
            return full_path not in self._value_paths or self._admit_value_file(path)
        elif stat.S_ISSOCK(status.st_mode):  # Docker skips sockets silently
            return False
        else:
            reason = "it is a pipe or a device"
        self.warnings.append(
            f"{path} is left out of the build context, since {reason}: add it to .dockerignore"
        )
        return False

    def _admit_value_file(self, path: str) -> bool:
        """Return whether a file that may hold credentials is sent; warn unless the user chose."""
        if any(fnmatchcase(path, p) and p.count("/") == path.count("/") for p in self._wanted):
            return True
        effect = "is left out of" if self._omits_value_files else "reaches the image through"
        self.warnings.append(
            f"{path} may hold credentials, and {effect} the build context: add it to "
            f".dockerignore, or write `!{path}` there if the image needs it"
        )
        return not self._omits_value_files

    def _create_entry(
        self, path: str, kind: int, status: os.stat_result, content: bytes
    ) -> ContextEntry:
        self._count += 1
        if self._count > MAX_CONTEXT_FILES:
            raise InvalidArgument(
                f"the build context {self._root} has more than {MAX_CONTEXT_FILES:,} files: list "
                "those that the build does not need in .dockerignore"
            )
        mode = kind | get_permissions(kind, status.st_mode, sys.platform)
        size = status.st_size if kind == stat.S_IFREG else 0
        return ContextEntry(os.fsencode(path), mode, size, status.st_mtime_ns, content)


def get_permissions(kind: int, mode: int, platform: str) -> int:
    """Return an entry's permissions. Windows has no executable bit, so Docker always sets it."""
    if kind == stat.S_IFLNK:
        return 0o777  # Linux has no other, whereas macOS applies the umask
    return (mode | 0o111) & 0o755 if platform == "win32" else stat.S_IMODE(mode)


def _compile(component: str) -> str | Regex:
    return Regex(translate_to_regex(component)) if has_wildcards(component) else component


def _advance(selectors: Sequence[_Selector], name: str) -> list[_Selector]:
    """Return the selectors that apply below the entry with this name."""
    return [
        selector[1:]
        for selector in selectors
        if (selector[0] == name if isinstance(selector[0], str) else selector[0].matches(name))
    ]


def _hash_file(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        digest = hashlib.sha256()
        while chunk := file.read(1 << 20):
            digest.update(chunk)
        return digest.digest()
