"""The entitlement (permission to use a privileged feature) that each request field requires.

Only administrators may set a field that has no rule. `CHECKED_AT_ADMISSION` marks references to
other objects, which `engine.access.admission` checks once they are resolved.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from engine.containers.core.create_checks import joined_container
from engine.networks.core.bindings import parse_port_requests
from engine.runtime.core.mount_record import MountRecord
from skep.api.access.fields.mounts import (
    list_bind_requirements,
    list_target_requirements,
    list_tmpfs_requirements,
    list_volume_requirements,
)
from skep.api.access.fields.networks import list_endpoint_requirements, list_port_requirements
from skep.api.access.fields.process import (
    list_capability_requirements,
    list_log_requirements,
    list_oom_requirements,
    list_sysctl_requirements,
    list_ulimit_requirements,
)
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.rights import Requirement
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.containers import HostConfig

CHECKED_AT_ADMISSION: Final = HARMLESS

_HARDENING_OPTIONS: Final = frozenset(
    {"no-new-privileges", "no-new-privileges=true", "no-new-privileges:true", "seccomp=builtin"}
)


def _require_if_host_mode(mode: str, field: str) -> list[Requirement]:
    return require_if(mode == "host", f"{field} host", Entitlement.HOST_NAMESPACES)


def _list_security_requirements(options: list[str], field: str) -> list[Requirement]:
    return require_if(set(options) - _HARDENING_OPTIONS, field, Entitlement.SECURITY_OPTIONS)


def _rule_for(names: str, rule: FieldRule) -> dict[str, FieldRule]:
    return dict.fromkeys(names.split(), rule)


CONFIG_RULES: Final[Mapping[str, FieldRule]] = {
    **_rule_for("Hostname Domainname User Env Cmd Entrypoint Shell WorkingDir OnBuild", HARMLESS),
    **_rule_for(
        "AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce ArgsEscaped", HARMLESS
    ),
    **_rule_for("ExposedPorts Healthcheck NetworkDisabled StopSignal StopTimeout", HARMLESS),
    **_rule_for("Image Volumes Labels MacAddress", CHECKED_AT_ADMISSION),
}

RESOURCE_RULES: Final[Mapping[str, FieldRule]] = {
    **_rule_for("Memory MemoryReservation MemorySwap MemorySwappiness PidsLimit", HARMLESS),
    **_rule_for(
        "CpuShares NanoCpus CpuPeriod CpuQuota CpusetCpus CpusetMems BlkioWeight", HARMLESS
    ),
    **_rule_for("KernelMemory KernelMemoryTCP CpuCount CpuPercent", HARMLESS),
    **_rule_for("IOMaximumIOps IOMaximumBandwidth", HARMLESS),
    **_rule_for("CgroupParent OomKillDisable Ulimits", Entitlement.NO_LIMITS),
    **_rule_for("CpuRealtimePeriod CpuRealtimeRuntime", Entitlement.NO_LIMITS),
    **_rule_for("Devices DeviceCgroupRules DeviceRequests BlkioWeightDevice", Entitlement.DEVICES),
    **_rule_for("BlkioDeviceReadBps BlkioDeviceWriteBps", Entitlement.DEVICES),
    **_rule_for("BlkioDeviceReadIOps BlkioDeviceWriteIOps", Entitlement.DEVICES),
}

UPDATE_RULES: Final[Mapping[str, FieldRule]] = {**RESOURCE_RULES, "RestartPolicy": HARMLESS}

HOST_CONFIG_RULES: Final[Mapping[str, FieldRule]] = {
    **UPDATE_RULES,
    **_rule_for("AutoRemove ConsoleSize ContainerIDFile Init Isolation ShmSize", HARMLESS),
    **_rule_for("Dns DnsOptions DnsSearch ExtraHosts PublishAllPorts", HARMLESS),
    **_rule_for("CapDrop GroupAdd ReadonlyRootfs", HARMLESS),
    **_rule_for("Binds Mounts Tmpfs VolumeDriver VolumesFrom Links", CHECKED_AT_ADMISSION),
    **_rule_for(
        "LogConfig MaskedPaths ReadonlyPaths PortBindings Sysctls Ulimits", CHECKED_AT_ADMISSION
    ),
    **_rule_for(
        "NetworkMode PidMode IpcMode UTSMode UsernsMode CgroupnsMode", _require_if_host_mode
    ),
    **_rule_for("Annotations Runtime", Entitlement.SECURITY_OPTIONS),
    **_rule_for("Cgroup StorageOpt", None),
    "SecurityOpt": _list_security_requirements,
    "Privileged": Entitlement.PRIVILEGED,
    "CapAdd": list_capability_requirements,
    "OomScoreAdj": list_oom_requirements,
}

ENDPOINT_RULES: Final[Mapping[str, FieldRule]] = {
    **_rule_for("Links GwPriority", HARMLESS),
    **_rule_for("IPAMConfig MacAddress Aliases", CHECKED_AT_ADMISSION),
    # Clients copy these fields from an inspect response, and the engine ignores them.
    **_rule_for("NetworkID EndpointID Gateway IPAddress IPPrefixLen DNSNames", HARMLESS),
    **_rule_for("IPv6Gateway GlobalIPv6Address GlobalIPv6PrefixLen", HARMLESS),
    "DriverOpts": list_endpoint_requirements,
}

EXEC_RULES: Final[Mapping[str, FieldRule]] = {
    **_rule_for("User Env WorkingDir Cmd Tty ConsoleSize Detach DetachKeys", HARMLESS),
    **_rule_for("AttachStdin AttachStdout AttachStderr", HARMLESS),
    "Privileged": Entitlement.PRIVILEGED,
}

VOLUME_RULES: Final[Mapping[str, FieldRule]] = {
    **_rule_for("Name Labels Driver DriverOpts", CHECKED_AT_ADMISSION),
    "ClusterVolumeSpec": None,
}


def list_host_requirements(host_config: HostConfig, defaults: HostConfig) -> list[Requirement]:
    """Return the requirements of a container's final host configuration, without its mounts.

    `defaults` holds the daemon's defaults for every container, which need no entitlement.
    """
    non_default_config = replace(
        host_config,
        **{
            name: ""
            for name in ("Runtime", "CgroupnsMode")
            if getattr(host_config, name) == getattr(defaults, name)
        },
    )
    log, network_mode = host_config.LogConfig, host_config.NetworkMode
    requirements = [
        *apply_rules(non_default_config, HOST_CONFIG_RULES, "HostConfig."),
        *list_log_requirements(
            log.Type, log.Config or {}, "HostConfig.LogConfig", defaults.LogConfig
        ),
        *list_ulimit_requirements(
            host_config.Ulimits or (), "HostConfig.Ulimits", defaults.Ulimits or ()
        ),
        *list_sysctl_requirements(
            host_config.Sysctls or (),
            "HostConfig.Sysctls",
            has_own_network=network_mode != "host" and joined_container(network_mode) is None,
        ),
    ]
    for name in ("MaskedPaths", "ReadonlyPaths"):
        dropped_paths = set(getattr(defaults, name)) - set(getattr(host_config, name) or ())
        requirements += require_if(
            dropped_paths and not host_config.Privileged,
            f"HostConfig.{name}",
            Entitlement.SECURITY_OPTIONS,
        )
    return requirements


def list_resolved_mount_requirements(
    mount: MountRecord, scope: AccessScope | None
) -> list[Requirement]:
    """Return a mount's requirements; an existing volume's own options are checked separately."""
    field = f"the mount {mount.destination}"
    requirements = list_target_requirements(mount.destination, "a mount")
    match mount.kind:
        case "bind":
            return requirements + list_bind_requirements(
                mount.source,
                scope,
                field,
                is_read_only=mount.read_only and not mount.shallow_read_only,
                propagation=mount.propagation,
            )
        case "volume":
            options = mount.volume_options or {}
            return requirements + list_volume_requirements(mount.driver, options, scope, field)
        case "tmpfs":
            return requirements + list_tmpfs_requirements(mount.options, field)
        case "image":
            return requirements
        case _:
            return [Requirement(field, None)]


def list_binding_requirements(
    host_config: HostConfig, scope: AccessScope | None
) -> list[Requirement]:
    """Return the requirements of a container's host ports. Errors: InvalidArgument."""
    ports = parse_port_requests(host_config.PortBindings or {}, (), publish_all=False)
    field = "HostConfig.PortBindings"
    return [
        requirement
        for port in ports
        for requirement in list_port_requirements(port.first, port.last, scope, field)
    ]
