"""Create and enter network namespaces, and keep them alive (pinned) with bind mounts."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from engine.adapters.mounts import detach
from skep.process import linux
from skep.process.linux import mount


def unshare_network(path: Path) -> None:
    """Move the calling thread into a new namespace, pinned at `path`. Errors: OSError."""
    with _create_mount_point(path):
        with _annotate_error("unshare", path):
            linux.unshare(linux.CLONE_NEWNET)
        _pin("/proc/thread-self/ns/net", path)


def pin_namespace(source: str, path: Path) -> None:
    """Bind-mount a /proc namespace file at `path` to keep it alive. Errors: OSError."""
    with _create_mount_point(path):
        _pin(source, path)


@contextmanager
def _create_mount_point(path: Path) -> Iterator[None]:
    """Create the file to mount on; delete it again if the block fails."""
    path.parent.mkdir(mode=0o711, parents=True, exist_ok=True)
    os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o444))
    try:
        yield
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _pin(source: str, path: Path) -> None:
    with _annotate_error("mount", path):
        mount(source, path, None, linux.MS_BIND, None)


def repin_namespace(path: Path, sources: Iterable[Path]) -> bool:
    """Bind-mount the first live namespace in `sources` at `path`; return whether one was found."""
    device = os.stat("/proc/self/ns/net").st_dev
    for source in sources:
        with suppress(OSError):  # its process has ended, or its mount is gone too
            if source.stat().st_dev == device:
                _pin(str(source), path)
                return True
    return False


def is_pinned(path: Path) -> bool:
    """Return whether a namespace is mounted at `path`. A reboot leaves only the empty file."""
    try:
        return path.stat().st_dev != path.parent.stat().st_dev
    except FileNotFoundError:
        return False


def enter_network(path: Path) -> None:
    """Move the calling thread into the namespace mounted at `path`. Errors: OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        with _annotate_error("setns", path):
            linux.setns(descriptor, linux.CLONE_NEWNET)
    finally:
        os.close(descriptor)


def unpin_namespace(path: Path) -> None:
    """Unmount the namespace at `path`, if there is one. Errors: OSError."""
    detach(path)
    path.unlink(missing_ok=True)


@contextmanager
def _annotate_error(call: str, path: Path) -> Iterator[None]:
    """Add the system call and the namespace's path to an OSError."""
    try:
        yield
    except OSError as error:
        raise OSError(error.errno, f"{call}: {error.strerror}", str(path)) from error
