"""Describe the engine and its host: GET /info, and the settings reload event."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit, urlunsplit

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from engine.logs.core.log_options import DRIVERS as LOG_DRIVERS
from engine.networks.core.network_options import DRIVERS as NETWORK_DRIVERS
from engine.runtime.ports.host import HostInfo
from engine.settings import DEFAULT_POOLS, Settings
from engine.system.env import SystemEnv
from skep.api.types.system import (
    AddressPoolInfo,
    Commit,
    FirewallInfo,
    IndexInfo,
    PluginsInfo,
    RegistryServiceConfig,
    Runtime,
    SystemInfo,
)
from skep.api.versions import DOCKER_RELEASE, Version
from skep.process.times import to_api_time
from skep.registry.core.endpoints import is_cidr

_RUNTIME_FEATURES_KEY = "org.opencontainers.runtime-spec.features"
_LOCAL_REGISTRIES = ["::1/128", "127.0.0.0/8"]
_PLUGINS = PluginsInfo(
    Volume=["local"],
    Network=sorted(NETWORK_DRIVERS | {"host", "null", "overlay"}),
    Authorization=None,
    Log=sorted(LOG_DRIVERS - {"none"}),
)

_SECURITY_OPTION_PAIRS_SINCE = (1, 25)
_RUNTIME_STATUS_SINCE = (1, 44)
_FIREWALL_SINCE = (1, 49)
_DEPRECATED_FIELDS_REMOVED_IN = (1, 50)


def adapt_to_api_version(system_info: SystemInfo, version: Version) -> SystemInfo:
    """Convert the response to the form of an API version."""
    if version < _SECURITY_OPTION_PAIRS_SINCE:
        names = [
            option.partition(",")[0].removeprefix("name=") for option in system_info.SecurityOptions
        ]
        system_info = replace(system_info, SecurityOptions=names)
    if version < _RUNTIME_STATUS_SINCE:
        system_info = without_runtime_status(system_info)
    if version < _FIREWALL_SINCE:
        system_info = replace(system_info, FirewallBackend=UNSET)
    if version < _DEPRECATED_FIELDS_REMOVED_IN:
        system_info = _with_deprecated_fields(system_info)
    return system_info


def _with_deprecated_fields(system_info: SystemInfo) -> SystemInfo:
    """Add the fields that API 1.50 removed."""
    commits = {
        name: replace(commit, Expected=commit.ID)
        for name in ("ContainerdCommit", "RuncCommit", "InitCommit")
        for commit in [getattr(system_info, name)]
    }
    return replace(system_info, BridgeNfIptables=False, BridgeNfIp6tables=False, **commits)


def without_runtime_status(system_info: SystemInfo) -> SystemInfo:
    """Remove the runtimes' status, which API 1.44 added."""
    runtimes = {
        name: replace(runtime, status=UNSET) for name, runtime in system_info.Runtimes.items()
    }
    return replace(system_info, Runtimes=runtimes)


_CONTAINERD_SNAPSHOTTER_STATUS = ["driver-type", "io.containerd.snapshotter.v1"]


def adapt_for_buildx(system_info: SystemInfo) -> SystemInfo:
    """Add the driver status that lets buildx load multi-platform images.

    Buildx assumes that only the containerd image store supports such images. Other clients use this
    status to locate images on disk, so it is reported only to buildx.
    """
    return replace(
        system_info, DriverStatus=[*system_info.DriverStatus, _CONTAINERD_SNAPSHOTTER_STATUS]
    )


async def _describe_plugins(env: SystemEnv) -> PluginsInfo:
    names = await env.list_plugins() if env.list_plugins else {}
    return PluginsInfo(
        Volume=_PLUGINS.Volume + names.get("volumedriver", []),
        Network=_PLUGINS.Network + names.get("networkdriver", []),
        Authorization=list(env.settings.current.authorization_plugins) or None,
        Log=_PLUGINS.Log + names.get("logdriver", []),
    )


async def info(env: SystemEnv) -> SystemInfo:
    """Return the values of `docker info`; counts are current, host properties are cached."""
    host = await env.host.info()
    settings = env.settings.current
    counts = env.counts()
    now_ns = env.clock.now_ns()
    forwarding = env.host.is_forwarding()
    apparmor_warnings = await env.apparmor_warnings() if env.apparmor_warnings else None
    return SystemInfo(
        ID=host.engine_id,
        Containers=counts.running + counts.paused + counts.stopped,
        ContainersRunning=counts.running,
        ContainersPaused=counts.paused,
        ContainersStopped=counts.stopped,
        Images=counts.images,
        Driver="overlay2",
        DriverStatus=[
            ["Backing Filesystem", host.backing_filesystem],
            ["Supports d_type", "true"],
            ["userxattr", "true" if settings.is_rootless else "false"],
        ],
        Plugins=await _describe_plugins(env),
        MemoryLimit=host.limits.memory,
        SwapLimit=host.limits.swap,
        CpuCfsPeriod=host.limits.cpu_quota,
        CpuCfsQuota=host.limits.cpu_quota,
        CPUShares=host.limits.cpu_shares,
        CPUSet=host.limits.cpuset,
        PidsLimit=host.limits.pids,
        OomKillDisable=host.limits.oom_kill_disable,
        IPv4Forwarding=forwarding,
        Debug=settings.debug,
        NFd=env.host.count_open_files() if settings.debug else 0,
        NGoroutines=len(asyncio.all_tasks()) if settings.debug else 0,
        SystemTime=to_api_time(now_ns),
        LoggingDriver=settings.log_driver,
        CgroupDriver=env.cgroup_driver if host.has_cgroups else "none",
        CgroupVersion=str(host.cgroup_version),
        NEventsListener=env.events.listener_count,
        KernelVersion=host.kernel,
        OperatingSystem=host.operating_system,
        OSVersion=host.os_version,
        Architecture=host.architecture,
        RegistryConfig=_build_registry_config(settings),
        NCPU=host.cpus,
        MemTotal=host.memory_bytes,
        GenericResources=list(settings.generic_resources) or None,
        DockerRootDir=str(settings.data_root),
        HttpProxy=_get_redacted_proxy("HTTP_PROXY"),
        HttpsProxy=_get_redacted_proxy("HTTPS_PROXY"),
        NoProxy=_getenv("NO_PROXY"),
        Name=env.host.hostname(),
        Labels=list(settings.labels),
        ServerVersion=DOCKER_RELEASE,
        Runtimes=await _list_runtimes(env, settings),
        DefaultRuntime=settings.default_runtime,
        Swarm=await env.cluster.info(),
        LiveRestoreEnabled=settings.live_restore,
        CDISpecDirs=[str(directory) for directory in settings.cdi_spec_dirs],
        InitBinary=Path(host.init_path).name,
        RuncCommit=Commit(host.runtime.commit or host.runtime.version),
        InitCommit=Commit(host.init.commit or host.init.version),
        SecurityOptions=_list_security_options(env, host, has_apparmor=apparmor_warnings == []),
        DefaultAddressPools=(
            UNSET
            if settings.address_pools == DEFAULT_POOLS
            else [AddressPoolInfo(pool.base, pool.size) for pool in settings.address_pools]
        ),
        FirewallBackend=FirewallInfo("nftables", [["Table", f"inet {settings.firewall_table}"]]),
        Warnings=_list_warnings(host, is_forwarding=forwarding)
        + _list_profile_warnings(env, apparmor_warnings or []),
    )


async def _list_runtimes(env: SystemEnv, settings: Settings) -> dict[str, Runtime]:
    """Return the installed runtimes; the default runtime is always included."""
    runtimes = {}
    for name, binary in settings.runtimes.items():
        if name == settings.default_runtime or env.host.has_binary(binary.path):
            features = await env.host.runtime_features((binary.path, *binary.args))
            status = {_RUNTIME_FEATURES_KEY: features} if features else UNSET
            runtimes[name] = Runtime(binary.path, list(binary.args) or UNSET, status)
    return runtimes


def _build_registry_config(settings: Settings) -> RegistryServiceConfig:
    mirrors = list(settings.registry_mirrors)
    indexes = {"docker.io": IndexInfo("docker.io", mirrors, Secure=True, Official=True)}
    networks = list(_LOCAL_REGISTRIES)
    for registry in settings.insecure_registries:
        if is_cidr(registry):
            networks.append(registry)
        else:
            indexes[registry] = IndexInfo(registry, [], Secure=False, Official=False)
    return RegistryServiceConfig(
        InsecureRegistryCIDRs=networks, IndexConfigs=indexes, Mirrors=mirrors or None
    )


def _list_profile_warnings(env: SystemEnv, apparmor_warnings: list[str]) -> list[str]:
    settings, warnings = env.settings.current, [*apparmor_warnings]
    if settings.selinux_enabled and not env.has_selinux:
        warnings.append("selinux-enabled changes nothing: it needs root and an SELinux policy")
    if settings.cgroup_driver not in {"", env.cgroup_driver}:
        warnings.append(
            "native.cgroupdriver=systemd changes nothing: it needs root, systemd with D-Bus, "
            "and a cgroup-parent that is not a path"
        )
    return [f"WARNING: {warning}" for warning in warnings]


def _list_security_options(env: SystemEnv, host: HostInfo, *, has_apparmor: bool) -> list[str]:
    settings = env.settings.current
    profile = settings.seccomp_profile or "builtin"
    options = ["name=apparmor"] if has_apparmor else []
    options.append(f"name=seccomp,profile={profile}")
    if env.has_selinux:
        options.append("name=selinux")
    if settings.id_maps is not None:
        options.append("name=userns")
    if settings.is_rootless:
        options.append("name=rootless")
    if host.cgroup_version == 2:
        options.append("name=cgroupns")
    if settings.no_new_privileges:
        options.append("name=no-new-privileges")
    return options


def _list_warnings(host: HostInfo, *, is_forwarding: bool) -> list[str]:
    checks: Mapping[str, bool] = {
        "Rootless without cgroups: limits need cgroup v2 and a systemd session": host.has_cgroups,
        "No memory limit support": host.limits.memory,
        "No swap limit support": host.limits.swap,
        "No cpu cfs quota support": host.limits.cpu_quota,
        "No cpu cfs period support": host.limits.cpu_quota,
        "No cpu shares support": host.limits.cpu_shares,
        "No cpuset support": host.limits.cpuset,
        "No pids limit support": host.limits.pids,
        "IPv4 forwarding is disabled": is_forwarding,
    }
    return [f"WARNING: {warning}" for warning, is_supported in checks.items() if not is_supported]


def _getenv(name: str) -> str:
    return os.environ.get(name) or os.environ.get(name.lower(), "")


def _get_redacted_proxy(name: str) -> str:
    """Return a proxy's address with its credentials masked."""
    address = _getenv(name)
    if "@" not in address:
        return address
    try:
        parts = urlsplit(address)
    except ValueError:
        return "xxxxx"
    if "@" not in parts.netloc:  # the address has no scheme, or its password contains a slash
        return f"xxxxx:xxxxx@{address.rpartition('@')[2]}"
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit(parts._replace(netloc=f"xxxxx:xxxxx@{host}"))


async def publish_reload(env: SystemEnv) -> None:
    """Publish the `daemon` `reload` event, with the host name and the current settings."""
    host = await env.host.info()
    attributes = {"name": env.host.hostname(), **_to_attributes(env.settings.current)}
    env.events.publish("daemon", "reload", host.engine_id, attributes)


def _to_attributes(settings: Settings) -> dict[str, str]:
    """Return the settings in Docker's format: numbers and booleans as text, lists as JSON."""
    return {
        "debug": str(settings.debug).lower(),
        "labels": _to_json(settings.labels),
        "live-restore": str(settings.live_restore).lower(),
        "insecure-registries": _to_json(settings.insecure_registries),
        "registry-mirrors": _to_json(settings.registry_mirrors),
        "max-concurrent-downloads": str(settings.max_concurrent_downloads),
        "max-concurrent-uploads": str(settings.max_concurrent_uploads),
        "max-download-attempts": str(settings.max_download_attempts),
        "default-runtime": settings.default_runtime,
        "runtimes": " ".join(sorted(settings.runtimes)),
        "default-shm-size": str(settings.default_shm_size),
        "default-ipc-mode": settings.default_ipc_mode,
        "shutdown-timeout": str(settings.shutdown_timeout_s),
    }


def _to_json(values: tuple[str, ...]) -> str:
    return msgspec.json.encode(values).decode()
