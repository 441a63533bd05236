"""Read the host's properties for `docker info`: its kernel, resources and runtime versions."""

from __future__ import annotations

import asyncio
import os
import platform
import re
import shutil
import uuid
from collections.abc import Callable
from dataclasses import fields, replace
from pathlib import Path

import msgspec
import structlog

from engine.runtime.ports.host import HostInfo, SupportedLimits, ToolVersion
from engine.settings import LiveSettings
from skep.api.errors import Internal
from skep.process import linux
from skep.process.atomic_files import replace_file
from skep.process.commands import run_command
from skep.process.ttl_cache import TtlCache
from skep.process.version import revision

log = structlog.get_logger(__name__)

_VERSION = re.compile(r"\bversion:?\s+v?(\S+)")
_COMMIT = re.compile(r"^commit:\s*(\S+)", re.MULTILINE)

_VERSION_TIMEOUT_S = 5.0
_PROBE_TTL_S = 0.02
_PLATFORMS = {
    "x86_64": "amd64",
    "aarch64": "arm64",
    "armv7l": "arm",
    "armv6l": "arm",
    "i686": "386",
    "ppc64le": "ppc64le",
    "s390x": "s390x",
    "riscv64": "riscv64",
}
_CGROUP = Path("/sys/fs/cgroup")
_IP_FORWARD = Path("/proc/sys/net/ipv4/ip_forward")
_INIT_BINARIES = ("docker-init", "tini", "catatonit")
# Docker reports ext2, ext3 and ext4 as "extfs".
_DOCKER_FILESYSTEM_NAMES = {"ext2": "extfs", "ext3": "extfs", "ext4": "extfs"}


def parse_version(output: str) -> tuple[str, str]:
    """Parse the output of `--version`: return (version, source revision), "" for missing parts."""
    version = _VERSION.search(output)
    commit = _COMMIT.search(output)
    commit_id = commit.group(1).strip("'\"") if commit else ""
    return (
        version.group(1).rstrip(",") if version else "",
        "" if commit_id == "unknown" else commit_id,
    )


class LinuxHost:
    """Implements `Host`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._info: asyncio.Task[HostInfo] | None = None
        self._cached_runtime = ""
        self._probes = TtlCache[Path | str, bool](_PROBE_TTL_S)
        self._features: dict[tuple[str, ...], asyncio.Task[str]] = {}

    async def info(self) -> HostInfo:
        """Return the host's properties; cached until a reload changes the default runtime.

        Concurrent callers share one lookup; a failed lookup is retried by the next call.
        """
        runtime = self._settings.current.default_runtime
        if self._info is None or self._cached_runtime != runtime or _has_failed(self._info):
            self._cached_runtime = runtime
            self._info = asyncio.create_task(self._collect_info(), name="host.machine")
        return await asyncio.shield(self._info)

    async def runtime_features(self, command: tuple[str, ...]) -> str:
        """Return the JSON output of a runtime's `features` command; the result is cached."""
        if command not in self._features:
            task = asyncio.create_task(_query_features(command), name="host.runtime_features")
            self._features[command] = task
        return await asyncio.shield(self._features[command])

    def hostname(self) -> str:
        """Return the host's current name."""
        return os.uname().nodename

    def is_forwarding(self) -> bool:
        """Return whether the kernel currently forwards IPv4."""
        return self._probe(_IP_FORWARD, lambda: _read(_IP_FORWARD) == "1")

    def has_binary(self, path: str) -> bool:
        """Return whether a binary is installed."""
        return self._probe(path, lambda: shutil.which(path) is not None)

    def count_open_files(self) -> int:
        """Return the number of descriptors that this process has open."""
        return len(os.listdir("/proc/self/fd"))

    def _probe(self, key: Path | str, check: Callable[[], bool]) -> bool:
        """Run a file system check, and cache the result briefly for a burst of requests."""
        result = self._probes.get(key)
        if result is None:
            result = check()
            self._probes.put(key, result)
        return result

    async def _collect_info(self) -> HostInfo:
        settings = self._settings.current
        runtime = settings.runtimes.get(settings.default_runtime)
        init_path = settings.init_path or next(filter(None, map(shutil.which, _INIT_BINARIES)), "")
        runtime_version, monitor_version, init_version, info = await asyncio.gather(
            _query_version(runtime.path if runtime else ""),
            _query_version(settings.monitor_path),
            _query_version(init_path),
            asyncio.to_thread(_read_host_info, settings.data_root),
        )
        return replace(
            info,
            runtime=runtime_version,
            monitor=monitor_version,
            init=init_version,
            init_path=init_path,
        )


def _has_failed(task: asyncio.Task[HostInfo]) -> bool:
    return task.done() and (task.cancelled() or task.exception() is not None)


def _read_host_info(data_root: Path) -> HostInfo:
    os_release = _read_os_release()
    uname = os.uname()
    unified = (_CGROUP / "cgroup.controllers").exists()
    return HostInfo(
        engine_id=_load_or_create_engine_id(data_root / "engine-id"),
        kernel=uname.release,
        operating_system=os_release.get("PRETTY_NAME", "Linux"),
        os_version=os_release.get("VERSION_ID", ""),
        architecture=uname.machine,
        platform=_PLATFORMS.get(uname.machine, uname.machine),
        cpus=len(os.sched_getaffinity(0)),
        memory_bytes=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
        backing_filesystem=_detect_filesystem(data_root),
        cgroup_version=2 if unified else 1,
        limits=_detect_limits(unified=unified),
        has_cgroups=linux.HAS_CGROUPS,
        python=platform.python_version(),
        revision=revision(),
    )


def _detect_limits(*, unified: bool) -> SupportedLimits:
    if not linux.HAS_CGROUPS:
        return SupportedLimits(**{field.name: False for field in fields(SupportedLimits)})
    return _detect_limits_v2() if unified else _detect_limits_v1()


def _detect_limits_v2() -> SupportedLimits:
    controllers = set(_read(_CGROUP / "cgroup.controllers").split())
    # The root cgroup has no memory.swap.max; child cgroups do if swap accounting is enabled.
    has_swap = any(_CGROUP.glob("*/memory.swap.max"))
    return SupportedLimits(
        memory="memory" in controllers,
        swap="memory" in controllers and has_swap,
        oom_kill_disable=False,
        cpu_shares="cpu" in controllers,
        cpu_quota="cpu" in controllers,
        cpuset="cpuset" in controllers,
        pids="pids" in controllers,
    )


def _detect_limits_v1() -> SupportedLimits:
    memory = _CGROUP / "memory"
    return SupportedLimits(
        memory=(memory / "memory.limit_in_bytes").exists(),
        swap=(memory / "memory.memsw.limit_in_bytes").exists(),
        oom_kill_disable=(memory / "memory.oom_control").exists(),
        cpu_shares=(_CGROUP / "cpu/cpu.shares").exists(),
        cpu_quota=(_CGROUP / "cpu/cpu.cfs_quota_us").exists(),
        cpuset=(_CGROUP / "cpuset/cpuset.cpus").exists(),
        pids=(_CGROUP / "pids").is_dir(),
    )


def _load_or_create_engine_id(path: Path) -> str:
    """Return the engine's id, which is generated at the first startup and kept in the data root."""
    stored_id = _read(path)
    return stored_id or create_engine_id(path)


def create_engine_id(path: Path) -> str:
    """Store a new id for the engine, and return it. Errors: Internal."""
    new_id = str(uuid.uuid4())
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, new_id.encode("ascii"))
    except OSError as error:
        raise Internal(f"cannot write the engine's id to {path}: {error}") from error
    return new_id


def _read_os_release() -> dict[str, str]:
    try:
        return platform.freedesktop_os_release()
    except OSError:
        return {}


def _detect_filesystem(path: Path) -> str:
    """Return the type of the file system that contains the path (longest mount point prefix)."""
    best_mount_point, fstype = "", "<unknown>"
    resolved = f"{path.resolve()}/"
    for line in _read(Path("/proc/self/mountinfo")).splitlines():
        mount_fields, _, filesystem_fields = line.partition(" - ")
        mount_point = mount_fields.split(" ")[4].rstrip("/") + "/"
        if resolved.startswith(mount_point) and len(mount_point) >= len(best_mount_point):
            best_mount_point, fstype = mount_point, filesystem_fields.split(" ")[0]
    return _DOCKER_FILESYSTEM_NAMES.get(fstype, fstype)


def _read(path: Path) -> str:
    try:
        with path.open("rb", buffering=0) as file:
            return file.readall().decode(errors="replace").strip()
    except OSError:
        return ""


async def _query_version(binary: str) -> ToolVersion:
    """Run `--version`; the fields are empty if the binary is missing or times out."""
    if not binary:
        return ToolVersion()
    output = await _run_for_output(binary, "--version")
    version, commit = parse_version(output.decode("utf-8", "replace"))
    return ToolVersion(version=version, commit=commit)


async def _query_features(command: tuple[str, ...]) -> str:
    output = await _run_for_output(*command, "features")
    try:
        features = msgspec.json.decode(output, type=dict[str, object])
    except msgspec.MsgspecError:  # old runtimes lack the command
        return ""
    return msgspec.json.encode(features).decode()


async def _run_for_output(binary: str, *arguments: str) -> bytes:
    """Return a command's stdout; b"" if the binary is missing or times out."""
    try:
        return (await run_command(binary, *arguments, timeout_s=_VERSION_TIMEOUT_S)).stdout
    except TimeoutError:
        log.warning("host.program_timed_out", program=binary, timeout_s=_VERSION_TIMEOUT_S)
    except OSError as error:
        log.warning("host.program_missing", program=binary, reason=error.strerror)
    return b""
