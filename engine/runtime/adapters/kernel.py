"""Kernel features and host devices, read from /proc, /sys and /dev."""

from __future__ import annotations

import asyncio
import os
import platform
import re
import stat
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from msgspec import structs

from engine.runtime.adapters.cdi_files import read_specs
from engine.runtime.core.capabilities import ALL
from engine.runtime.core.cdi import CdiSpec
from engine.runtime.core.kernel_features import Device, KernelFeatures
from engine.runtime.core.oci_limits import parse_cpuset
from skep.api.errors import InvalidArgument
from skep.process import linux

_CGROUP = Path("/sys/fs/cgroup")
_BINFMT_MISC = Path("/proc/sys/fs/binfmt_misc")
_SYSTEMD = Path("/run/systemd/system")  # sd_booted(3)
# Capability names, in the order of their numbers in <linux/capability.h>.
_CAPABILITY_NAMES = (
    "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE "
    "NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO "
    "SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME "
    "SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG "
    "WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE"
)
_SKIPPED_DEV_ENTRIES = frozenset(
    {"pts", "shm", "fd", "mqueue", ".lxc", ".lxd-mounts", ".udev", "console"}
)
_V2_TO_V1_CONTROLLER = {"io": "blkio"}
_DEVICE_ERROR = "error gathering device information while adding custom device"


class LinuxKernel:
    """Implements `Kernel`."""

    def features(self) -> KernelFeatures:
        """Return the kernel's features, which are read once and cached."""
        return self._features

    def is_slice_active(self, path: str) -> bool:
        """Return whether systemd has created the slice at this path; True without systemd."""
        # With cgroup v1, systemd tracks its units in a separate hierarchy.
        hierarchies = (_CGROUP / "systemd", _CGROUP / "unified", _CGROUP)
        return not _SYSTEMD.is_dir() or any((root / path[1:]).is_dir() for root in hierarchies)

    async def list_devices(self) -> Sequence[Device]:
        """Return every device node below /dev, for a privileged container."""
        return await asyncio.to_thread(_walk_devices, "/dev")

    async def find_devices(self, path: str, *, may_be_empty: bool = False) -> Sequence[Device]:
        """Return the device at a host path, or all devices below a directory."""
        return await asyncio.to_thread(_find_devices, path, may_be_empty=may_be_empty)

    async def binfmt_handlers(self) -> Sequence[str]:
        """Return the text of each binfmt_misc entry; none if binfmt_misc is not mounted."""
        return await asyncio.to_thread(_read_binfmt_handlers)

    async def cdi_specs(self, directories: Sequence[Path]) -> Sequence[CdiSpec]:
        """Return the CDI device specifications in these directories, lowest precedence first."""
        return await asyncio.to_thread(read_specs, directories)

    async def read_propagation(self, path: str) -> tuple[str, str]:
        """Return the mount point containing a path, and its mode: shared, slave or private."""
        return await asyncio.to_thread(_read_propagation, path)

    @cached_property
    def _features(self) -> KernelFeatures:
        if linux.IS_ROOTLESS:
            return _restrict_features(read_features())
        return read_features()


def read_features() -> KernelFeatures:
    """Read the kernel's features, limited to those that this process may use."""
    unified = (_CGROUP / "cgroup.controllers").exists()
    capabilities = _read_capabilities()
    return KernelFeatures(
        cgroup_version=2 if unified else 1,
        controllers=_read_controllers(unified=unified),
        capabilities=capabilities,
        cpus=len(os.sched_getaffinity(0)),
        memory_bytes=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
        kernel=_read_kernel_version(),
        architecture=platform.machine(),
        has_swap_limit=_has_swap_limit(unified=unified),
        has_swappiness=not unified and (_CGROUP / "memory/memory.swappiness").exists(),
        has_oom_kill_disable=not unified and (_CGROUP / "memory/memory.oom_control").exists(),
        has_blkio_weight=_has_blkio_weight(unified=unified),
        has_seccomp="Seccomp" in _read_process_status(),
        has_x32=linux.has_x32_abi(),
        has_apparmor=_read("/sys/module/apparmor/parameters/enabled").startswith("Y"),
        has_systemd_cgroups=_can_reach_systemd(),
        has_ipv6=Path("/proc/sys/net/ipv6").is_dir(),
        may_raise_limits="CAP_SYS_RESOURCE" in capabilities,
        oom_score_adj=int(_read("/proc/self/oom_score_adj") or 0),
        online_cpus=_read_cpuset("/sys/devices/system/cpu/online"),
        online_mems=_read_cpuset("/sys/devices/system/node/online"),
        thermal_cpus=_list_cpus_with_thermal_throttle(),
    )


def _can_reach_systemd() -> bool:
    """Return whether an OCI runtime can create systemd scopes, which requires D-Bus."""
    has_bus = os.path.exists("/run/dbus/system_bus_socket")
    return has_bus and _SYSTEMD.is_dir() and _read("/proc/1/comm") == "systemd\n"


def _read_capabilities() -> frozenset[str]:
    status = _read_process_status()
    mask = int(status.get("CapBnd", "0"), 16) & int(status.get("CapEff", "0"), 16)
    names = (f"CAP_{name}" for name in _CAPABILITY_NAMES.split())
    available = {name for number, name in enumerate(names) if mask >> number & 1}
    return frozenset(available & set(ALL))


def _read_controllers(*, unified: bool) -> frozenset[str]:
    if unified:
        names = _read(_CGROUP / "cgroup.controllers").split()
        # In cgroup v2, devices and the freezer are not controllers, and are always available.
        return frozenset(
            {_V2_TO_V1_CONTROLLER.get(name, name) for name in names} | {"devices", "freezer"}
        )
    lines = _read("/proc/self/cgroup").splitlines()
    return frozenset(
        name
        for line in lines
        for name in line.split(":")[1].split(",")
        if name and "=" not in name and (_CGROUP / name).is_dir()
    )


def _has_swap_limit(*, unified: bool) -> bool:
    if not unified:
        return (_CGROUP / "memory/memory.memsw.limit_in_bytes").exists()
    own_cgroup = _read("/proc/self/cgroup").strip().rpartition(":")[2]
    return (_CGROUP / own_cgroup.lstrip("/") / "memory.swap.max").exists() or any(
        _CGROUP.glob("*/memory.swap.max")
    )


def _has_blkio_weight(*, unified: bool) -> bool:
    if unified:
        return any(_CGROUP.glob("*/io.weight")) or any(_CGROUP.glob("*/io.bfq.weight"))
    return any((_CGROUP / "blkio" / name).exists() for name in ("blkio.weight", "blkio.bfq.weight"))


def _read_kernel_version() -> tuple[int, int]:
    match = re.match(r"(\d+)\.(\d+)", platform.release())
    return (int(match[1]), int(match[2])) if match else (0, 0)


def _list_cpus_with_thermal_throttle() -> tuple[int, ...]:
    paths = Path("/sys/devices/system/cpu").glob("cpu[0-9]*/thermal_throttle")
    return tuple(sorted(int(path.parent.name[3:]) for path in paths))


def _read_cpuset(path: str) -> frozenset[int]:
    return parse_cpuset(_read(path).strip()) or frozenset({0})


def _read_process_status() -> dict[str, str]:
    lines = _read("/proc/self/status").splitlines()
    return {line.partition(":")[0]: line.partition(":")[2].strip() for line in lines}


def _read(path: str | Path) -> str:
    try:
        return Path(path).read_text()
    except OSError:
        return ""


def _find_devices(path: str, *, may_be_empty: bool) -> list[Device]:
    try:
        resolved = os.path.realpath(path, strict=True)
        info = os.stat(resolved)
    except OSError as error:
        reason = (error.strerror or "").lower()
        raise InvalidArgument(f'{_DEVICE_ERROR} "{path}": {reason}') from error
    if stat.S_ISDIR(info.st_mode) and ((devices := _walk_devices(resolved)) or may_be_empty):
        return [
            structs.replace(node, path=path + node.path.removeprefix(resolved)) for node in devices
        ]
    node = _to_device(path, info)
    if node is None:
        raise InvalidArgument(f'{_DEVICE_ERROR} "{path}": not a device node')
    return [node]


def _read_binfmt_handlers() -> list[str]:
    entries = []
    for path in _BINFMT_MISC.glob("*"):
        if path.name not in {"register", "status"}:
            with suppress(OSError):  # the handler was unregistered after the listing
                entries.append(path.read_text())
    return entries


def _walk_devices(directory: str) -> list[Device]:
    devices: list[Device] = []
    try:
        entries = sorted(os.scandir(directory), key=lambda entry: entry.name)
    except OSError:
        return devices
    for entry in entries:
        if entry.name in _SKIPPED_DEV_ENTRIES:
            continue
        try:
            info = entry.stat(follow_symlinks=False)
        except OSError:
            continue
        if stat.S_ISDIR(info.st_mode):
            devices += _walk_devices(entry.path)
        elif (node := _to_device(entry.path, info)) is not None:
            devices.append(node)
    return devices


def _to_device(path: str, info: os.stat_result) -> Device | None:
    if stat.S_ISCHR(info.st_mode):
        kind = "c"
    elif stat.S_ISBLK(info.st_mode):
        kind = "b"
    else:
        return None
    numbers = os.major(info.st_rdev), os.minor(info.st_rdev)
    mode = stat.S_IMODE(info.st_mode)
    return Device(path, kind, *numbers, mode, info.st_uid, info.st_gid)


def _read_propagation(path: str) -> tuple[str, str]:
    path = os.path.realpath(path)
    mount_point, mode = "/", "private"
    for line in _read("/proc/self/mountinfo").splitlines():
        fields = line.split()
        # Field 4 is the mount point, with octal escapes such as \040 for a space.
        candidate = os.fsdecode(os.fsencode(fields[4]).decode("unicode_escape").encode("latin-1"))
        contains_path = candidate in {"/", path} or path.startswith(candidate + "/")
        if contains_path and len(candidate) >= len(mount_point):
            mount_point = candidate
            tags = {field.partition(":")[0] for field in fields[6 : fields.index("-")]}
            mode = "shared" if "shared" in tags else "slave" if "master" in tags else "private"
    return mount_point, mode


def _restrict_features(features: KernelFeatures) -> KernelFeatures:
    """Return the features of a rootless daemon."""
    features = replace(
        features,
        is_rootless=True,
        has_apparmor=False,
        has_systemd_cgroups=False,
        may_raise_limits=False,
        max_gid=_count_mapped_gids() - 1,
    )
    if linux.HAS_CGROUPS:
        return features
    return replace(
        features,
        has_cgroups=False,
        controllers=frozenset(),
        has_swap_limit=False,
        has_swappiness=False,
        has_oom_kill_disable=False,
        has_blkio_weight=False,
    )


def _count_mapped_gids() -> int:
    lines = Path("/proc/self/gid_map").read_text().splitlines()
    return sum(int(line.split()[2]) for line in lines)
