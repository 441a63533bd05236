"""Describe the engine and its machine."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit, urlunsplit

from msgspec import UNSET
from msgspec.structs import replace

from api.types.system import (
    AddressPoolInfo,
    Commit,
    FirewallInfo,
    IndexInfo,
    PluginsInfo,
    RegistryServiceConfig,
    Runtime,
    SystemInfo,
)
from api.versions import DOCKER_RELEASE, Version
from engine.core.images.registry_endpoints import is_range
from engine.core.logs.log_options import DRIVERS as LOG_DRIVERS
from engine.core.networks.network_options import DRIVERS as NETWORK_DRIVERS
from engine.ports.host import HostInfo
from engine.settings import DEFAULT_POOLS, Settings
from engine.system.env import SystemEnv
from process.times import to_api_time

_FEATURES = "org.opencontainers.runtime-spec.features"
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
_LEAN_SINCE = (1, 50)


def for_api_version(shown: SystemInfo, version: Version) -> SystemInfo:
    """Return the description in the form of an API version."""
    if version < _SECURITY_OPTION_PAIRS_SINCE:
        names = [text.partition(",")[0].removeprefix("name=") for text in shown.SecurityOptions]
        shown = replace(shown, SecurityOptions=names)
    if version < _RUNTIME_STATUS_SINCE:
        shown = without_runtime_status(shown)
    if version < _FIREWALL_SINCE:
        shown = replace(shown, FirewallBackend=UNSET)
    return _with_old_fields(shown) if version < _LEAN_SINCE else shown


def _with_old_fields(shown: SystemInfo) -> SystemInfo:
    """Return the description with the fields that API 1.50 removed."""
    commits = {
        name: replace(commit, Expected=commit.ID)
        for name in ("ContainerdCommit", "RuncCommit", "InitCommit")
        for commit in [getattr(shown, name)]
    }
    return replace(shown, BridgeNfIptables=False, BridgeNfIp6tables=False, **commits)


def without_runtime_status(shown: SystemInfo) -> SystemInfo:
    """Return the description without the runtimes' status, which API 1.44 added."""
    runtimes = {name: replace(runtime, status=UNSET) for name, runtime in shown.Runtimes.items()}
    return replace(shown, Runtimes=runtimes)


_LOADS_INDEXES = ["driver-type", "io.containerd.snapshotter.v1"]


def for_buildx(shown: SystemInfo) -> SystemInfo:
    """Return the description with the values that let buildx load multi-platform images.

    Buildx assumes that only containerd's snapshotters can store them. Other clients derive the
    location of images from these values, so only buildx gets them.
    """
    return replace(shown, DriverStatus=[*shown.DriverStatus, _LOADS_INDEXES])


async def info(env: SystemEnv) -> SystemInfo:
    """Return the values of `docker info`; counts are current, facts of the machine cached."""
    machine = await env.host.info()
    settings = env.settings.current
    counts = env.counts()
    now_ns = env.clock.now_ns()
    forwarding = env.host.is_forwarding()
    return SystemInfo(
        ID=machine.engine_id,
        Containers=counts.running + counts.paused + counts.stopped,
        ContainersRunning=counts.running,
        ContainersPaused=counts.paused,
        ContainersStopped=counts.stopped,
        Images=counts.images,
        Driver="overlay2",
        DriverStatus=[
            ["Backing Filesystem", machine.backing_filesystem],
            ["Supports d_type", "true"],
            ["userxattr", "false"],
        ],
        Plugins=_PLUGINS,
        MemoryLimit=machine.limits.memory,
        SwapLimit=machine.limits.swap,
        CpuCfsPeriod=machine.limits.cpu_quota,
        CpuCfsQuota=machine.limits.cpu_quota,
        CPUShares=machine.limits.cpu_shares,
        CPUSet=machine.limits.cpuset,
        PidsLimit=machine.limits.pids,
        OomKillDisable=machine.limits.oom_kill_disable,
        IPv4Forwarding=forwarding,
        Debug=settings.debug,
        NFd=env.host.count_open_files() if settings.debug else 0,
        NGoroutines=len(asyncio.all_tasks()) if settings.debug else 0,
        SystemTime=to_api_time(now_ns),
        LoggingDriver=settings.log_driver,
        CgroupDriver="cgroupfs",
        CgroupVersion=str(machine.cgroup_version),
        NEventsListener=env.events.listener_count,
        KernelVersion=machine.kernel,
        OperatingSystem=machine.operating_system,
        OSVersion=machine.os_version,
        Architecture=machine.architecture,
        RegistryConfig=_registries(settings),
        NCPU=machine.cpus,
        MemTotal=machine.memory_bytes,
        GenericResources=list(settings.generic_resources) or None,
        DockerRootDir=str(settings.data_root),
        HttpProxy=_proxy("HTTP_PROXY"),
        HttpsProxy=_proxy("HTTPS_PROXY"),
        NoProxy=_environment("NO_PROXY"),
        Name=env.host.hostname(),
        Labels=list(settings.labels),
        ServerVersion=DOCKER_RELEASE,
        Runtimes=await _runtimes(env, settings),
        DefaultRuntime=settings.default_runtime,
        Swarm=await env.cluster.info(),
        LiveRestoreEnabled=settings.live_restore,
        CDISpecDirs=[str(each) for each in settings.cdi_spec_dirs],
        InitBinary=Path(machine.init_path).name,
        RuncCommit=Commit(machine.runtime.commit or machine.runtime.version),
        InitCommit=Commit(machine.init.commit or machine.init.version),
        SecurityOptions=_security(settings, machine),
        DefaultAddressPools=(
            UNSET
            if settings.address_pools == DEFAULT_POOLS
            else [AddressPoolInfo(pool.base, pool.size) for pool in settings.address_pools]
        ),
        FirewallBackend=FirewallInfo("nftables", [["Table", f"inet {settings.firewall_table}"]]),
        Warnings=_warnings(machine, is_forwarding=forwarding),
    )


async def _runtimes(env: SystemEnv, settings: Settings) -> dict[str, Runtime]:
    """Return the runtimes that are installed, and the default one in any case."""
    runtimes = {}
    for name, binary in settings.runtimes.items():
        if name == settings.default_runtime or env.host.has_binary(binary.path):
            features = await env.host.runtime_features((binary.path, *binary.args))
            status = {_FEATURES: features} if features else UNSET
            runtimes[name] = Runtime(binary.path, list(binary.args) or UNSET, status)
    return runtimes


def _registries(settings: Settings) -> RegistryServiceConfig:
    mirrors = list(settings.registry_mirrors)
    indexes = {"docker.io": IndexInfo("docker.io", mirrors, Secure=True, Official=True)}
    networks = list(_LOCAL_REGISTRIES)
    for each in settings.insecure_registries:
        if is_range(each):
            networks.append(each)
        else:
            indexes[each] = IndexInfo(each, [], Secure=False, Official=False)
    return RegistryServiceConfig(
        InsecureRegistryCIDRs=networks, IndexConfigs=indexes, Mirrors=mirrors or None
    )


def _security(settings: Settings, machine: HostInfo) -> list[str]:
    profile = settings.seccomp_profile or "builtin"
    options = [f"name=seccomp,profile={profile}"]
    if settings.id_maps is not None:
        options.append("name=userns")
    if machine.cgroup_version == 2:
        options.append("name=cgroupns")
    if settings.no_new_privileges:
        options.append("name=no-new-privileges")
    return options


def _warnings(machine: HostInfo, *, is_forwarding: bool) -> list[str]:
    present: Mapping[str, bool] = {
        "No memory limit support": machine.limits.memory,
        "No swap limit support": machine.limits.swap,
        "No cpu cfs quota support": machine.limits.cpu_quota,
        "No cpu cfs period support": machine.limits.cpu_quota,
        "No cpu shares support": machine.limits.cpu_shares,
        "No cpuset support": machine.limits.cpuset,
        "No pids limit support": machine.limits.pids,
        "IPv4 forwarding is disabled": is_forwarding,
    }
    return [f"WARNING: {lack}" for lack, is_fine in present.items() if not is_fine]


def _environment(name: str) -> str:
    return os.environ.get(name) or os.environ.get(name.lower(), "")


def _proxy(name: str) -> str:
    """Return a proxy's address with its credentials masked."""
    address = _environment(name)
    if "@" not in address:
        return address
    try:
        parts = urlsplit(address)
    except ValueError:
        return "xxxxx"
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit(parts._replace(netloc=f"xxxxx:xxxxx@{host}"))
