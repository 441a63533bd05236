"""Namespaces kept alive by bind mounts; network namespaces entered by threads."""

from __future__ import annotations

import ctypes
import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_CLONE_NEWNET = 0x40000000
_MS_BIND = 4096
_MNT_DETACH = 2

_libc = ctypes.CDLL(None, use_errno=True)


def unshare_network(path: Path) -> None:
    """Move the calling thread into a new namespace and mount that at `path`. Errors: OSError."""
    with _place_for(path):
        _check(_libc.unshare(_CLONE_NEWNET), "unshare", path)
        _pin("/proc/thread-self/ns/net", path)


def pin_namespace(source: str, path: Path) -> None:
    """Mount a namespace's file of /proc at `path`, so that it lives on. Errors: OSError."""
    with _place_for(path):
        _pin(source, path)


@contextmanager
def _place_for(path: Path) -> Iterator[None]:
    """Create the file to mount on; delete it again if the block fails."""
    path.parent.mkdir(mode=0o711, parents=True, exist_ok=True)
    os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o444))
    try:
        yield
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _pin(source: str, path: Path) -> None:
    _check(_libc.mount(source.encode(), os.fsencode(path), None, _MS_BIND, None), "mount", path)


def is_pinned(path: Path) -> bool:
    """Return whether a namespace is mounted at `path`; after a boot only the file is left."""
    try:
        return path.stat().st_dev != path.parent.stat().st_dev
    except FileNotFoundError:
        return False


def enter_network(path: Path) -> None:
    """Move the calling thread into the namespace mounted at `path`. Errors: OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.setns(descriptor, _CLONE_NEWNET), "setns", path)
    finally:
        os.close(descriptor)


def unpin_namespace(path: Path) -> None:
    """Unmount the namespace at `path`, if there is one. Errors: OSError."""
    if _libc.umount2(os.fsencode(path), _MNT_DETACH) != 0:
        number = ctypes.get_errno()
        if number not in {errno.EINVAL, errno.ENOENT}:  # not mounted, or missing
            raise OSError(number, os.strerror(number), str(path))
    path.unlink(missing_ok=True)


def _check(result: int, call: str, path: Path) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{call}: {os.strerror(number)}", str(path))
