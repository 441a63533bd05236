"""Configure the container of a RUN step.

The container is never persisted, but it has the same defaults and limits as other containers.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import RunCommand
from engine.containers.cgroups import default_cgroupns_mode
from engine.containers.core.container_state import LifecycleState
from engine.containers.core.etc_files import build_hosts_file
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import render_resolv_conf
from engine.containers.host_checks import check_host_config
from engine.containers.oci_spec import MountedRootfs, gather_spec_input, with_apparmor_profile
from engine.containers.record import ContainerRecord
from engine.networks.sandbox import Sandbox
from engine.runtime.core.oci_mounts import SpecMount
from engine.runtime.core.oci_spec import build_spec
from skep.api.errors import Forbidden
from skep.api.types.containers import ContainerConfig, HostConfig, Ulimit
from skep.api.types.networks import EndpointSettings

HOSTNAME = "buildkitsandbox"
_LOOPBACK = "127.0.0.1"


def create_host_config(env: ContainersEnv, options: BuildOptions) -> tuple[HostConfig, list[str]]:
    """Return the host config that all RUN steps share, and warnings about discarded limits.

    Errors:  InvalidArgument (limits, extra hosts); Forbidden (no `network.host` entitlement).
    """
    builder_settings = env.settings.current.builder
    limits = options.limits.capped_at(
        builder_settings.step_memory_bytes, builder_settings.step_cpus
    )
    # cgroup v1 rejects a child with a larger CPU quota than its parent.
    limits = limits.capped_at(
        builder_settings.build_limits.memory_bytes, builder_settings.build_limits.cpus
    )
    ulimits = [Ulimit(Name=name, Soft=soft, Hard=hard) for name, soft, hard in limits.ulimits]
    host_config = HostConfig(
        NetworkMode=_resolve_network_mode(env, options.network, options),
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
        PidsLimit=builder_settings.step_pids or None,
        Ulimits=ulimits,
        Init=False,
    )
    return check_host_config(env, host_config)


def create_container_record(
    env: ContainersEnv,
    container_id: str,
    command: RunCommand,
    host_config: HostConfig,
    options: BuildOptions,
) -> ContainerRecord:
    """Return the container record for a command.

    Errors:  Forbidden (a missing entitlement), InvalidArgument.
    """
    builder_settings = env.settings.current.builder
    if command.is_privileged and not (options.allow_insecure and builder_settings.allows_insecure):
        raise Forbidden("security.insecure is not allowed")
    if command.network:
        host_config = replace(
            host_config, NetworkMode=_resolve_network_mode(env, command.network, options)
        )
    if command.is_privileged:
        # Recompute the masked paths: a privileged container has none.
        host_config = replace(host_config, Privileged=True, MaskedPaths=None, ReadonlyPaths=None)
        host_config, _ = check_host_config(env, host_config)
    mode = host_config.NetworkMode
    endpoints = {} if mode in {"none", "host"} else {mode: EndpointSettings()}
    config = ContainerConfig(
        Hostname=options.hostname or HOSTNAME,
        # A name without a value unsets the default variable of that name.
        Env=["HOSTNAME", *command.proxies, *command.environment],
        WorkingDir=command.directory,
        User=command.user,
    )
    path, *args = command.arguments
    return ContainerRecord(
        id=container_id, name="", created_ns=0, image_id="", image_ref="", chain_ids=[],
        config=config, host_config=host_config, path=path, args=args, state=LifecycleState(),
        requested_endpoints=endpoints, runtime=host_config.Runtime, owner=options.owner,
    )  # fmt: skip


async def create_runtime_spec(
    env: ContainersEnv,
    container: ContainerRecord,
    rootfs: MountedRootfs,
    sandbox: Sandbox | None,
    mounts: Sequence[SpecMount],
) -> dict[str, Any]:
    """Return the container's OCI runtime spec. Errors: InvalidArgument, SliceNotActive."""
    container = await with_apparmor_profile(env, container)
    inputs = await gather_spec_input(env, container, rootfs, sandbox, list(mounts))
    return build_spec(dataclasses.replace(inputs, files={}))


def render_etc_files(
    env: ContainersEnv, container: ContainerRecord, sandbox: Sandbox | None
) -> Mapping[str, str]:
    """Return the contents of /etc/hosts and /etc/resolv.conf, which are reproducible."""
    host_config = container.host_config
    endpoints = sandbox.endpoints if sandbox else {}
    gateway = next((endpoint.Gateway for endpoint in endpoints.values() if endpoint.Gateway), "")
    return {
        "hosts": build_hosts_file(
            container.config.Hostname,
            "",
            [_LOOPBACK],
            host_config.ExtraHosts or [],
            gateway or _LOOPBACK,
        ),
        "resolv.conf": render_resolv_conf(env, container, endpoints),
    }


def _resolve_network_mode(env: ContainersEnv, network: str, options: BuildOptions) -> str:
    is_allowed = options.allow_host_network and env.settings.current.builder.allows_host_network
    if network == "host" and not is_allowed:
        raise Forbidden("network.host is not allowed")
    return "bridge" if network in {"", "default"} else network
