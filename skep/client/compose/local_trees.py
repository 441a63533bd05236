"""Read the sources of a project's bind mounts from the client's machine, within limits."""

from __future__ import annotations

import stat
import sys
from pathlib import Path
from typing import Final

from skep.client.compose.core.project_files import (
    MAX_DIRECTORY_FILES,
    MAX_FILE_BYTES,
    MAX_STACK_BYTES,
    LocalFile,
    LocalTree,
)

# Placeholders that keep an empty directory in a repository, and metadata of file managers.
_IGNORED_NAMES: Final = frozenset({".gitkeep", ".gitignore", ".keep", ".DS_Store"})
_PROGRAM_MAGICS: Final = (b"#!", b"\x7fELF")


class _Unsendable(Exception):
    """A source cannot be sent to the nodes; the message gives the reason."""


def read_tree(source: str) -> LocalTree | None:
    """Read a bind source, which is a file or directory; return None if it does not exist."""
    path, is_directory = Path(source), False
    try:
        is_directory = stat.S_ISDIR(path.stat().st_mode)
        return (
            _read_directory(path)
            if is_directory
            else LocalTree(is_directory, {"": _read_file(path)})
        )
    except _Unsendable as error:
        return LocalTree(is_directory, unsendable_reason=str(error))
    except (OSError, ValueError) as error:
        if isinstance(error, FileNotFoundError) and not is_directory:
            return None
        reason = getattr(error, "strerror", None) or error
        return LocalTree(is_directory, unsendable_reason=f"it cannot be read ({reason})")


def is_missing_or_empty(source: str) -> bool:
    """Return whether a source is missing or an empty directory, without reading a file."""
    try:
        return next(Path(source).iterdir(), None) is None
    except (OSError, ValueError) as error:
        return isinstance(error, FileNotFoundError)


def _read_directory(root: Path) -> LocalTree:
    files: dict[str, LocalFile] = {}
    directories, real_root, size_bytes = [root], root.resolve(), 0
    for directory in directories:
        for path in directory.iterdir():
            name = path.relative_to(root).as_posix()
            if path.name in _IGNORED_NAMES:
                continue
            if path.name == ".git":
                raise _Unsendable("it is a Git repository")
            # A symlink that escapes the directory would resolve differently in a container.
            if path.is_symlink() and not path.resolve().is_relative_to(real_root):
                raise _Unsendable(f"the link {name} leads out of it")
            if path.is_dir():
                directories.append(path)
            else:
                files[name] = _read_file(path)
                size_bytes += len(files[name].data)
            if len(files) + len(directories) - 1 > MAX_DIRECTORY_FILES:
                raise _Unsendable(f"it has more than {MAX_DIRECTORY_FILES} files and folders")
            if size_bytes > MAX_STACK_BYTES:
                raise _Unsendable(f"it is larger than {MAX_STACK_BYTES >> 10} KiB")
    names = sorted(directory.relative_to(root).as_posix() for directory in directories[1:])
    return LocalTree(
        is_directory=True, files=dict(sorted(files.items())), subdirectories=tuple(names)
    )


def _read_file(path: Path) -> LocalFile:
    status = path.stat()
    if not stat.S_ISREG(status.st_mode):
        raise _Unsendable(f"{path.name} is not a regular file")
    with path.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        raise _Unsendable(f"{path.name} is not smaller than {(MAX_FILE_BYTES + 1) >> 10} KiB")
    if sys.platform == "win32":  # it has no executable bit, so give programs one
        return LocalFile(data, 0o755 if data.startswith(_PROGRAM_MAGICS) else 0o644, 0, 0)
    return LocalFile(data, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid)
