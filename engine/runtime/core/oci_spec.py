"""Build the OCI runtime spec (config.json) of a container, and the process spec of an exec.

Source:  OCI runtime specification 1.0.2; the defaults match Docker's.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from msgspec import Struct
from msgspec.structs import asdict

from engine.core.id_maps import IdMap, IdMaps, UnmappedId
from engine.runtime.core import capabilities, seccomp
from engine.runtime.core.environment import build_env, check_cwd, merge_env
from engine.runtime.core.kernel_features import Device, KernelFeatures
from engine.runtime.core.oci_devices import device_nodes, device_rules, map_devices
from engine.runtime.core.oci_limits import build_resources
from engine.runtime.core.oci_mounts import (
    TTY_GID,
    SpecMount,
    get_rootfs_propagation,
    merge_mounts,
    system_mounts,
)
from engine.runtime.core.oci_security import (
    SecurityOptions,
    masked_paths,
    parse_security_options,
    readonly_paths,
)
from engine.runtime.core.slices import build_scope_annotations, is_scope, is_slice, slice_path
from engine.runtime.core.sysctls import resolve_sysctls
from engine.runtime.core.users import ProcessUser
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig, DeviceMapping, HostConfig, Ulimit

INIT_PATH = "/sbin/docker-init"
DEFAULT_SHM_BYTES = 64 << 20
HOST = "host"
_UINT64_MASK = 0xFFFFFFFFFFFFFFFF  # converts a ulimit of -1 to RLIM_INFINITY


class Namespaces(Struct, frozen=True, kw_only=True):
    """A container's namespaces: each is "" (new), "host", or a path to join (/proc/PID/ns/ipc).

    The fields are named after the OCI namespace types. The runtime never creates the user
    namespace, which must already own the network namespace.
    """

    network: str = ""
    pid: str = ""
    ipc: str = ""
    uts: str = ""
    cgroup: str = ""
    user: str = HOST


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecInput:
    """The resolved inputs from which a container's OCI spec is built.

    rootfs:           the mounted rootfs on the host.
    cgroups_path:     the container's cgroup, in the runtime's format.
    own_network:      the network namespace is not shared.
    files:            host files by their path in the container, such as /etc/hosts.
    shm_source:       a host directory to share as /dev/shm; "" for a private tmpfs.
    host_devices:     all of /dev, for a privileged container.
    devices:          the host devices of each mapping in `host_config.Devices`.
    block_devices:    the devices that have block I/O limits, by path.
    init_path:        the host's init binary; "" for none.
    seccomp_profile:  JSON text; "" for the built-in profile.
    ids:              the uid and gid maps; None in the host's user namespace.
    """

    container_id: str
    config: ContainerConfig
    host_config: HostConfig
    path: str
    args: Sequence[str]
    rootfs: str
    user: ProcessUser
    hostname: str
    features: KernelFeatures
    namespaces: Namespaces
    cgroups_path: str
    own_network: bool = True
    mounts: Sequence[SpecMount] = ()
    files: Mapping[str, str] = field(default_factory=dict)
    shm_source: str = ""
    shm_size: int = DEFAULT_SHM_BYTES
    host_devices: Sequence[Device] = ()
    devices: Sequence[tuple[DeviceMapping, Sequence[Device]]] = ()
    block_devices: Mapping[str, Device] = field(default_factory=dict)
    init_path: str = ""
    default_ulimits: Mapping[str, Ulimit] = field(default_factory=dict)
    no_new_privileges: bool = False
    seccomp_profile: str = ""
    ids: IdMaps | None = None
    apparmor_profile: str = ""  # if empty, the profile from the security options is used
    process_label: str = ""  # SELinux
    mount_label: str = ""


def build_spec(inputs: SpecInput) -> dict[str, Any]:
    """Return the content of config.json.

    Errors:  InvalidArgument (capabilities, security options, sysctls, working directory, …).
    """
    host_config = inputs.host_config
    options = parse_security_options(
        host_config.SecurityOpt, no_new_privileges=inputs.no_new_privileges
    )
    bounding = _bounding_set(host_config, inputs.features)
    mounts = list(inputs.mounts)
    if inputs.init_path:
        mounts.append(SpecMount(destination=INIT_PATH, source=inputs.init_path, read_only=True))
    spec: dict[str, Any] = {
        "ociVersion": "1.0.2",
        "process": _build_process(inputs, options, bounding),
        "root": {"path": inputs.rootfs, "readonly": host_config.ReadonlyRootfs},
        "mounts": merge_mounts(
            _build_system_mounts(inputs, options),
            mounts,
            inputs.files,
            read_only_files=host_config.ReadonlyRootfs,
        ),
        "annotations": dict(host_config.Annotations or {}),
        "linux": _build_linux(inputs, options, bounding),
    }
    if not inputs.namespaces.uts:  # a new UTS namespace
        spec["hostname"] = inputs.hostname
    if inputs.mount_label:
        spec["linux"]["mountLabel"] = inputs.mount_label
    if is_scope(inputs.cgroups_path):
        properties = build_scope_annotations(spec["linux"]["resources"])
        spec["annotations"] = properties | spec["annotations"]
    return spec


def build_exec_process(
    *,
    container: SpecInput,
    command: Sequence[str],
    user: ProcessUser,
    env: Sequence[str] | None = None,
    cwd: str = "",
    tty: bool = False,
    privileged: bool = False,
    console_size: Sequence[int] | None = None,
) -> dict[str, Any]:
    """Return the OCI process object of a command in a running container.

    The process inherits the container's limits, seccomp filter and environment. An empty `cwd`
    means the container's working directory.
    Errors:  InvalidArgument.
    """
    host_config, config = container.host_config, container.config
    options = parse_security_options(
        host_config.SecurityOpt, no_new_privileges=container.no_new_privileges
    )
    if privileged:
        bounding = capabilities.resolve(
            [], [], privileged=True, available=container.features.capabilities
        )
    else:
        bounding = _bounding_set(host_config, container.features)
    base = build_env(config.Env, hostname=container.hostname, tty=tty)
    process: dict[str, Any] = {
        "terminal": tty,
        "user": _build_user(user),
        "args": list(command),
        "env": merge_env(base, env or []),
        "cwd": check_cwd(cwd or config.WorkingDir or "/"),
        "capabilities": _build_capability_sets(bounding),
        "noNewPrivileges": options.no_new_privileges,
        "rlimits": _build_rlimits(host_config.Ulimits, container.default_ulimits),
    }
    _set_security_profiles(process, container, options)
    _set_console(process, console_size, tty=tty)
    return process


def _build_process(
    inputs: SpecInput, options: SecurityOptions, bounding: list[str]
) -> dict[str, Any]:
    config, host_config = inputs.config, inputs.host_config
    args = [inputs.path, *inputs.args]
    if inputs.init_path:
        args = [INIT_PATH, "--", *args]
    process: dict[str, Any] = {
        "terminal": config.Tty,
        "user": _build_user(inputs.user),
        "args": args,
        "env": build_env(config.Env, hostname=inputs.hostname, tty=config.Tty),
        "cwd": check_cwd(config.WorkingDir or "/"),
        "capabilities": _build_capability_sets(bounding),
        "noNewPrivileges": options.no_new_privileges,
        "rlimits": _build_rlimits(host_config.Ulimits, inputs.default_ulimits),
    }
    # Lowering oom_score_adj needs CAP_SYS_RESOURCE. Without it, an unset value is inherited.
    if host_config.OomScoreAdj or inputs.features.may_raise_limits:
        process["oomScoreAdj"] = host_config.OomScoreAdj
    _set_security_profiles(process, inputs, options)
    _set_console(process, host_config.ConsoleSize, tty=config.Tty)
    return process


def cgroups_path(parent: str, container_id: str, *, systemd: bool) -> str:
    """Return a container's cgroup in the runtime's format.

    An empty `parent` selects the default. With the systemd cgroup driver, it must be a slice.
    Errors:  InvalidArgument.
    """
    if systemd:
        if parent and not parent.endswith(".slice"):
            raise InvalidArgument(
                'cgroup-parent for systemd cgroup should be a valid slice named as "xxx.slice"'
            )
        slice_path(parent or "system.slice")  # validates the name
        return f"{parent or 'system.slice'}:skep:{container_id}"
    if is_slice(parent):
        parent = slice_path(parent)
    clean = "/" + posixpath.normpath("/" + (parent or "skep")).lstrip("/")
    return posixpath.join(clean, container_id)


def _bounding_set(host_config: HostConfig, features: KernelFeatures) -> list[str]:
    return capabilities.resolve(
        host_config.CapAdd,
        host_config.CapDrop,
        privileged=host_config.Privileged,
        available=features.capabilities,
    )


def _build_system_mounts(inputs: SpecInput, options: SecurityOptions) -> list[dict[str, Any]]:
    privileged = inputs.host_config.Privileged
    return system_mounts(
        shm_size=inputs.host_config.ShmSize or inputs.shm_size,
        shm_source=inputs.shm_source,
        host_ipc=inputs.namespaces.ipc == HOST,
        no_ipc=inputs.host_config.IpcMode == "none",
        has_mqueue=inputs.namespaces.ipc != HOST or inputs.ids is None,
        tty_gid=_tty_gid(inputs.ids),
        writable_sys=privileged,
        writable_cgroups=privileged or options.writable_cgroups,
    )


def _build_linux(
    inputs: SpecInput, options: SecurityOptions, bounding: list[str]
) -> dict[str, Any]:
    host_config, namespaces = inputs.host_config, inputs.namespaces
    linux: dict[str, Any] = {
        "cgroupsPath": inputs.cgroups_path,
        "namespaces": _build_namespaces(namespaces),
        "resources": build_resources(host_config, inputs.features, inputs.block_devices),
        "devices": [],
        "sysctl": resolve_sysctls(
            host_config.Sysctls or None,
            domain=inputs.config.Domainname,
            own_network=inputs.own_network and namespaces.network != HOST,
            own_ipc=not namespaces.ipc,
            own_uts=not namespaces.uts,
            max_gid=inputs.ids.groups.count - 1 if inputs.ids else inputs.features.max_gid,
        ),
        "maskedPaths": masked_paths(host_config, options, inputs.features),
        "readonlyPaths": readonly_paths(host_config, options),
    }
    if inputs.ids is not None:
        linux["uidMappings"] = _build_id_mappings(inputs.ids.users)
        linux["gidMappings"] = _build_id_mappings(inputs.ids.groups)
    if propagation := get_rootfs_propagation(inputs.mounts):
        linux["rootfsPropagation"] = propagation
    mapped = [device for pair in inputs.devices for device in map_devices(*pair)]
    if host_config.Privileged:
        by_path = {device.path: device for device in [*inputs.host_devices, *mapped]}
        linux["devices"] = device_nodes(by_path.values())
        linux["resources"]["devices"] = [{"allow": True, "access": "rwm"}]
    else:
        linux["devices"] = device_nodes(mapped)
        linux["resources"]["devices"] = device_rules(inputs.devices, host_config.DeviceCgroupRules)
    if (profile := _build_seccomp(inputs, options, bounding)) is not None:
        linux["seccomp"] = profile
    return linux


def _build_seccomp(
    inputs: SpecInput, options: SecurityOptions, bounding: list[str]
) -> Mapping[str, Any] | None:
    features = inputs.features
    if inputs.host_config.Privileged and not options.seccomp:
        return None
    resolved = replace(options, seccomp=options.seccomp or inputs.seccomp_profile)
    if resolved.seccomp == "unconfined":
        return None
    if not features.has_seccomp:
        if options.overrides_seccomp:
            raise InvalidArgument(
                "seccomp is not enabled in your kernel, cannot run a custom seccomp profile"
            )
        return None
    effective = frozenset(bounding)
    if resolved.overrides_seccomp:
        return seccomp.parse_profile(
            resolved.seccomp, effective, features.architecture, features.kernel
        )
    return seccomp.default_filter(
        effective, features.architecture, features.kernel, x32=features.has_x32
    )


def _build_namespaces(namespaces: Namespaces) -> list[dict[str, str]]:
    entries = [{"type": "mount"}]
    for kind, mode in asdict(namespaces).items():
        if mode != HOST:
            entries.append({"type": kind, "path": mode} if mode else {"type": kind})
    return entries


def _build_id_mappings(ids: IdMap) -> list[dict[str, int]]:
    return [
        {"containerID": container_id, "hostID": host_id, "size": count}
        for container_id, host_id, count in ids.ranges
    ]


def _tty_gid(ids: IdMaps | None) -> int | None:
    """Return the gid of the `tty` group, or None if the user namespace does not map it."""
    try:
        if ids is not None:
            ids.groups.to_host(TTY_GID)
    except UnmappedId:
        return None
    return TTY_GID


def _build_user(user: ProcessUser) -> dict[str, Any]:
    return {"uid": user.uid, "gid": user.gid, "additionalGids": list(user.groups)}


def _build_capability_sets(bounding: list[str]) -> dict[str, list[str]]:
    """Return the capability sets to apply before execve, which clears them for non-root users.

    Non-root users need them too: with no-new-privileges, a binary gets its file capabilities only
    if the process already has them. The inheritable and ambient sets stay empty (CVE-2022-24769).
    """
    return {"bounding": bounding, "effective": bounding, "permitted": bounding}


def _build_rlimits(
    requested: Sequence[Ulimit] | None, defaults: Mapping[str, Ulimit]
) -> list[dict[str, Any]]:
    limits = {**defaults, **{limit.Name: limit for limit in requested or []}}
    return [
        {
            "type": f"RLIMIT_{name.upper()}",
            "soft": limit.Soft & _UINT64_MASK,
            "hard": limit.Hard & _UINT64_MASK,
        }
        for name, limit in sorted(limits.items())
    ]


def _set_security_profiles(
    process: dict[str, Any], inputs: SpecInput, options: SecurityOptions
) -> None:
    if inputs.process_label:
        process["selinuxLabel"] = inputs.process_label
    # As in Docker, the profile is ignored if the kernel lacks AppArmor. `docker create` warns.
    if not inputs.features.has_apparmor or inputs.host_config.Privileged:
        return
    if (profile := inputs.apparmor_profile or options.apparmor) not in {"", "unconfined"}:
        process["apparmorProfile"] = profile


def _set_console(process: dict[str, Any], size: Sequence[int] | None, *, tty: bool) -> None:
    if tty and size and len(size) == 2 and all(0 < dimension < 65536 for dimension in size):
        process["consoleSize"] = {"height": size[0], "width": size[1]}
