"""Mounts of a container in the runtime's format: the system's own, and the requested ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecMount:
    """A requested mount. `source` "" is a tmpfs with `options` (words of mount(8)).

    `is_deep` makes mounts inside a read-only one read-only too (kernel 5.12).
    `propagation` is one of mount(8)'s words; with "" the mount receives the host's mounts.
    """

    destination: str
    source: str = ""
    read_only: bool = False
    is_deep: bool = False
    non_recursive: bool = False
    propagation: str = "rprivate"
    options: Sequence[str] = ()


TERMINALS_GID = 5
_TMPFS_DEFAULTS = ("noexec", "nosuid", "nodev")
_OPPOSITES = {"exec": "noexec", "suid": "nosuid", "dev": "nodev", "rw": "ro"}


def system_mounts(
    *,
    shm_size: int,
    shm_source: str,
    host_ipc: bool,
    no_ipc: bool = False,
    writable_sys: bool,
    writable_cgroups: bool,
    has_queues: bool = True,
    terminals_gid: int | None = TERMINALS_GID,
) -> list[dict[str, Any]]:
    """Return the mounts of every container: /proc, /dev, /sys and those below them.

    `shm_source` is a host directory for /dev/shm, "" for a private tmpfs of `shm_size` bytes.
    `no_ipc` leaves /dev/shm out. `has_queues` is False if /dev/mqueue cannot be mounted: the host's
    queues in a user namespace.
    """
    access = [] if writable_sys else ["ro"]
    cgroup_access = [] if writable_cgroups else ["ro"]
    safe = ["nosuid", "noexec", "nodev"]
    terminals = [] if terminals_gid is None else [f"gid={terminals_gid}"]
    mounts = [
        _mount("/proc", "proc", "proc", safe),
        _mount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
        _mount(
            "/dev/pts",
            "devpts",
            "devpts",
            ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", *terminals],
        ),
        _mount("/sys", "sysfs", "sysfs", [*safe, *access]),
        _mount("/sys/fs/cgroup", "cgroup", "cgroup", [*safe, *cgroup_access]),
    ]
    if has_queues:
        # A new mount shows the queues of the namespace in which it is created, even the host's.
        mounts.append(_mount("/dev/mqueue", "mqueue", "mqueue", safe))
    if no_ipc:
        return mounts
    if host_ipc:
        shm_source = shm_source or "/dev/shm"  # noqa: S108  (the host's, as asked for)
    shm = "/dev/shm"  # noqa: S108  (a mount point inside the container)
    if shm_source:
        mounts.append(_mount(shm, "bind", shm_source, ["rbind", "rprivate", *safe]))
    else:
        options = [*safe, "mode=1777", f"size={shm_size}"]
        mounts.append(_mount(shm, "tmpfs", "shm", options))
    return mounts


def merge_mounts(
    system: Iterable[Mapping[str, Any]],
    asked: Sequence[SpecMount],
    files: Mapping[str, str],
    *,
    read_only_files: bool = False,
) -> list[dict[str, Any]]:
    """Return all mounts in the order of mounting: outer before inner.

    A requested mount replaces a system mount at the same path, and one at /dev also those below
    it. `files` are host files by their path in the container (/etc/hosts), bound unless a
    requested mount is there.
    """
    places = {mount.destination for mount in asked}
    kept = [
        dict(mount)
        for mount in system
        if mount["destination"] not in places
        and not ("/dev" in places and mount["destination"].startswith("/dev/"))
    ]
    access = ["ro"] if read_only_files else []
    bound = [
        _mount(place, "bind", source, ["rbind", "rprivate", *access])
        for place, source in files.items()
        if place not in places
    ]
    rest = [*(_asked(mount) for mount in asked), *bound]
    rest.sort(key=lambda mount: str(mount["destination"]).count("/"))
    return [*kept, *rest]


def root_propagation(asked: Sequence[SpecMount]) -> str:
    """Return the propagation that the root mount needs for that of the mounts; "" by default."""
    words = {mount.propagation for mount in asked}
    if words & {"shared", "rshared"}:
        return "shared"
    if words & {"slave", "rslave"}:
        return "rslave"
    return ""


def _asked(mount: SpecMount) -> dict[str, Any]:
    if not mount.source:
        return _mount(mount.destination, "tmpfs", "tmpfs", _tmpfs_options(mount))
    options = ["bind" if mount.non_recursive else "rbind"]
    options.append(("rro" if mount.is_deep else "ro") if mount.read_only else "rw")
    if mount.propagation:
        options.append(mount.propagation)
    return _mount(mount.destination, "bind", mount.source, options)


def _tmpfs_options(mount: SpecMount) -> list[str]:
    words = [word for word in mount.options if word]
    given = set(words)
    defaults = [
        word
        for word in _TMPFS_DEFAULTS
        if word not in given and not any(_OPPOSITES.get(each) == word for each in given)
    ]
    if mount.read_only and "ro" not in given:
        words.append("ro")
    return [*defaults, *words]


def _mount(destination: str, kind: str, source: str, options: Sequence[str]) -> dict[str, Any]:
    return {
        "destination": destination,
        "type": kind,
        "source": source,
        "options": list(options),
    }
