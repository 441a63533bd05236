"""Build the `mounts` list of the OCI spec from the system mounts and the requested mounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecMount:
    """A requested mount. An empty `source` means a tmpfs with `options`, as for mount(8).

    `is_recursive_read_only` also makes submounts read-only, which requires Linux 5.12 or newer.
    `propagation` is a mount(8) propagation mode. If it is "", no mode is set, and mounts that the
    host makes later propagate into the container.
    """

    destination: str
    source: str = ""
    read_only: bool = False
    is_recursive_read_only: bool = False
    non_recursive: bool = False
    propagation: str = "rprivate"
    options: Sequence[str] = ()


TTY_GID = 5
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
    has_mqueue: bool = True,
    tty_gid: int | None = TTY_GID,
) -> list[dict[str, Any]]:
    """Return the mounts that every container has: /proc, /dev, /sys and their submounts.

    `shm_source` is a host directory for /dev/shm, "" for a private tmpfs of `shm_size` bytes.
    `no_ipc` omits /dev/shm. `has_mqueue` must be False if the container has a user namespace but
    uses the host's IPC namespace, because /dev/mqueue cannot be mounted in that case.
    """
    access = [] if writable_sys else ["ro"]
    cgroup_access = [] if writable_cgroups else ["ro"]
    hardening = ["nosuid", "noexec", "nodev"]
    gid_options = [] if tty_gid is None else [f"gid={tty_gid}"]
    mounts = [
        _build_mount("/proc", "proc", "proc", hardening),
        _build_mount(
            "/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]
        ),
        _build_mount(
            "/dev/pts",
            "devpts",
            "devpts",
            ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", *gid_options],
        ),
        _build_mount("/sys", "sysfs", "sysfs", [*hardening, *access]),
        _build_mount("/sys/fs/cgroup", "cgroup", "cgroup", [*hardening, *cgroup_access]),
    ]
    if has_mqueue:
        # mqueue shows the current IPC namespace's queues, so this also works with `--ipc=host`.
        mounts.append(_build_mount("/dev/mqueue", "mqueue", "mqueue", hardening))
    if no_ipc:
        return mounts
    if host_ipc:
        shm_source = shm_source or "/dev/shm"  # noqa: S108  (`--ipc=host` shares this directory)
    shm = "/dev/shm"  # noqa: S108  (a mount point inside the container)
    if shm_source:
        mounts.append(_build_mount(shm, "bind", shm_source, ["rbind", "rprivate", *hardening]))
    else:
        options = [*hardening, "mode=1777", f"size={shm_size}"]
        mounts.append(_build_mount(shm, "tmpfs", "shm", options))
    return mounts


def merge_mounts(
    system: Iterable[Mapping[str, Any]],
    requested: Sequence[SpecMount],
    files: Mapping[str, str],
    *,
    read_only_files: bool = False,
) -> list[dict[str, Any]]:
    """Return all mounts in mount order, parent directories first.

    A requested mount replaces the system mount at the same path; a mount at /dev also replaces the
    system mounts below /dev. `files` maps container paths such as /etc/hosts to host files, which
    are bind-mounted unless a requested mount has the same destination.
    """
    destinations = {mount.destination for mount in requested}
    system_entries = [
        dict(mount)
        for mount in system
        if mount["destination"] not in destinations
        and not ("/dev" in destinations and mount["destination"].startswith("/dev/"))
    ]
    access = ["ro"] if read_only_files else []
    file_mounts = [
        _build_mount(path, "bind", source, ["rbind", "rprivate", *access])
        for path, source in files.items()
        if path not in destinations
    ]
    extra_mounts = [*(_to_oci_mount(mount) for mount in requested), *file_mounts]
    extra_mounts.sort(key=lambda mount: str(mount["destination"]).count("/"))
    return [*system_entries, *extra_mounts]


def get_rootfs_propagation(requested: Sequence[SpecMount]) -> str:
    """Return the `rootfsPropagation` that the mounts' propagation modes require, or ""."""
    modes = {mount.propagation for mount in requested}
    if modes & {"shared", "rshared"}:
        return "shared"
    if modes & {"slave", "rslave"}:
        return "rslave"
    return ""


def _to_oci_mount(mount: SpecMount) -> dict[str, Any]:
    if not mount.source:
        return _build_mount(mount.destination, "tmpfs", "tmpfs", _build_tmpfs_options(mount))
    options = ["bind" if mount.non_recursive else "rbind"]
    if mount.read_only:  # never pass "rw": runc 1.2 would make a read-only source writable
        options.append("rro" if mount.is_recursive_read_only else "ro")
    if mount.propagation:
        options.append(mount.propagation)
    return _build_mount(mount.destination, "bind", mount.source, options)


def _build_tmpfs_options(mount: SpecMount) -> list[str]:
    options = [option for option in mount.options if option]
    explicit = set(options)
    defaults = [
        option
        for option in _TMPFS_DEFAULTS
        if option not in explicit and not any(_OPPOSITES.get(other) == option for other in explicit)
    ]
    if mount.read_only and "ro" not in explicit:
        options.append("ro")
    return [*defaults, *options]


def _build_mount(
    destination: str, kind: str, source: str, options: Sequence[str]
) -> dict[str, Any]:
    return {
        "destination": destination,
        "type": kind,
        "source": source,
        "options": list(options),
    }
