"""A step's command as a container that is on no record: with the defaults and limits of others."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from api.errors import Forbidden
from api.types.containers import ContainerConfig, HostConfig, Ulimit
from api.types.networks import EndpointSettings
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import RunCommand
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import resolv_conf_text
from engine.containers.host_checks import check_host, default_cgroupns_mode
from engine.containers.oci_spec import MountedRootfs, spec_input
from engine.containers.record import ContainerRecord
from engine.core.containers.container_state import LifecycleState
from engine.core.containers.etc_files import hosts_file
from engine.core.runtime.oci_mounts import SpecMount
from engine.core.runtime.oci_spec import build_spec
from engine.networks.sandbox import Sandbox

HOSTNAME = "buildkitsandbox"
_SELF = "127.0.0.1"


def host_config_of(env: ContainersEnv, options: BuildOptions) -> HostConfig:
    """Return what all commands of a build have of the host.

    Errors:  InvalidArgument (limits, hosts); Forbidden (the host's network without leave).
    """
    allowed = env.settings.current.builder
    limits = options.limits.capped_at(allowed.step_memory_bytes, allowed.step_cpus)
    # Version 1 of control groups refuses a child with more processors than its parent.
    limits = limits.capped_at(allowed.build_limits.memory_bytes, allowed.build_limits.cpus)
    ulimits = [Ulimit(Name=name, Soft=soft, Hard=hard) for name, soft, hard in limits.ulimits]
    host = HostConfig(
        NetworkMode=_network_mode(env, options.network, options),
        Runtime=env.settings.current.default_runtime,
        IpcMode="private",
        CgroupnsMode=default_cgroupns_mode(env),
        CgroupParent=limits.cgroup_parent,
        ExtraHosts=[f"{name}={address}" for name, address in options.add_hosts],
        ShmSize=limits.shm_bytes or env.settings.current.default_shm_size,
        Memory=limits.memory_bytes,
        MemorySwap=limits.memory_swap_bytes,
        CpuShares=limits.cpu_shares,
        CpuPeriod=limits.cpu_period_us,
        CpuQuota=limits.cpu_quota_us,
        CpusetCpus=limits.cpuset_cpus,
        CpusetMems=limits.cpuset_mems,
        PidsLimit=allowed.step_pids or None,
        Ulimits=ulimits,
        Init=False,
    )
    checked, _ = check_host(env, host)
    return checked


def container_of(
    env: ContainersEnv,
    container_id: str,
    command: RunCommand,
    host: HostConfig,
    options: BuildOptions,
) -> ContainerRecord:
    """Return a command as a container.

    Errors:  Forbidden: it wants rights that the client did not allow; InvalidArgument.
    """
    allowed = env.settings.current.builder
    if command.is_privileged and not (options.allow_insecure and allowed.allows_insecure):
        raise Forbidden("security.insecure is not allowed")
    if command.network:
        host = replace(host, NetworkMode=_network_mode(env, command.network, options))
    if command.is_privileged:
        # Masked paths are told anew: a privileged command has none.
        host = replace(host, Privileged=True, MaskedPaths=None, ReadonlyPaths=None)
        host, _ = check_host(env, host)
    mode = host.NetworkMode
    endpoints = {} if mode in {"none", "host"} else {mode: EndpointSettings()}
    config = ContainerConfig(
        Hostname=options.hostname or HOSTNAME,
        # A name without a value: the runtime's own variable of that name is left out.
        Env=["HOSTNAME", *command.proxies, *command.environment],
        WorkingDir=command.directory,
        User=command.user,
    )
    path, *args = command.arguments
    return ContainerRecord(
        id=container_id, name="", created_ns=0, image_id="", image_ref="", chain_ids=[],
        config=config, host_config=host, path=path, args=args, state=LifecycleState(),
        requested_endpoints=endpoints, runtime=host.Runtime,
    )  # fmt: skip


async def spec_of(
    env: ContainersEnv,
    container: ContainerRecord,
    rooted: MountedRootfs,
    sandbox: Sandbox | None,
    mounts: Sequence[SpecMount],
) -> dict[str, Any]:
    """Return the runtime's configuration. Errors: InvalidArgument, SliceNotActive."""
    given = await spec_input(env, container, rooted, sandbox, list(mounts))
    return build_spec(dataclasses.replace(given, files={}))


def etc_files(
    env: ContainersEnv, container: ContainerRecord, sandbox: Sandbox | None
) -> Mapping[str, str]:
    """Return the texts of /etc/hosts and /etc/resolv.conf by name, the same in every build."""
    host = container.host_config
    endpoints = sandbox.endpoints if sandbox else {}
    gateway = next((each.Gateway for each in endpoints.values() if each.Gateway), "")
    return {
        "hosts": hosts_file(
            container.config.Hostname, "", [_SELF], host.ExtraHosts or [], gateway or _SELF
        ),
        "resolv.conf": resolv_conf_text(env, container, endpoints),
    }


def _network_mode(env: ContainersEnv, network: str, options: BuildOptions) -> str:
    is_allowed = options.allow_host_network and env.settings.current.builder.allows_host_network
    if network == "host" and not is_allowed:
        raise Forbidden("network.host is not allowed")
    return "bridge" if network in {"", "default"} else network
