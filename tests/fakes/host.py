"""A fake host for GET /info and GET /version."""

from __future__ import annotations

from dataclasses import replace

from engine.runtime.ports.host import HostInfo, SupportedLimits, ToolVersion

HOST_INFO = HostInfo(
    engine_id="7d1f0d1e-6a5c-4c1a-9a53-000000000001",
    kernel="6.1.0-test",
    operating_system="Debian GNU/Linux 12 (bookworm)",
    os_version="12",
    architecture="x86_64",
    platform="amd64",
    cpus=2,
    memory_bytes=8 << 30,
    backing_filesystem="extfs",
    cgroup_version=2,
    limits=SupportedLimits(
        memory=True,
        swap=True,
        oom_kill_disable=False,
        cpu_shares=True,
        cpu_quota=True,
        cpuset=True,
        pids=True,
    ),
    runtime=ToolVersion(version="1.1.5", commit="abc"),
    monitor=ToolVersion(version="2.1.6"),
    init=ToolVersion(),
    init_path="/usr/bin/tini",
    python="3.11.2",
    revision="1234567",
)


class FakeHost:
    """Implements `Host`."""

    def __init__(self, host_info: HostInfo = HOST_INFO, *, is_forwarding: bool = True) -> None:
        self._host_info = host_info
        self._is_forwarding = is_forwarding

    async def info(self) -> HostInfo:
        """Return the configured properties."""
        return self._host_info

    async def runtime_features(self, command: tuple[str, ...]) -> str:
        """Return features for runc only."""
        return '{"mountOptions":["rro"]}' if command == ("runc",) else ""

    def hostname(self) -> str:
        """Return a name."""
        return "node-1"

    def is_forwarding(self) -> bool:
        """Return the configured value."""
        return self._is_forwarding

    def has_binary(self, path: str) -> bool:
        """Report only runc as installed."""
        return path == "runc"

    def count_open_files(self) -> int:
        """Return a number."""
        return 42


def host_info_without(*limits: str) -> HostInfo:
    """Return the properties of a host whose kernel lacks these limits."""
    return replace(HOST_INFO, limits=replace(HOST_INFO.limits, **dict.fromkeys(limits, False)))
