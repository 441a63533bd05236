"""Gather the inputs of a container's OCI spec, which `runtime/core/oci_spec.py` builds."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import structlog
from msgspec import Struct
from msgspec.structs import replace

from engine.containers.cgroups import resolve_cgroups_path
from engine.containers.core.create_checks import joined_container
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import find_network_owner, get_etc_paths
from engine.containers.links import with_link_environment
from engine.containers.mounts import get_mount_label, pin_init, resolve_sources
from engine.containers.record import ContainerRecord
from engine.containers.secret_env import read_secret_env
from engine.containers.user_namespace import find_joined_user_namespace, get_id_maps
from engine.networks.sandbox import Sandbox
from engine.runtime.core.cdi import DeviceNode, Edits, apply_edits, collect_edits, select_devices
from engine.runtime.core.environment import check_cwd, merge_env
from engine.runtime.core.kernel_features import Device
from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.oci_limits import block_device_paths
from engine.runtime.core.oci_mounts import SpecMount
from engine.runtime.core.oci_spec import HOST, Namespaces, SpecInput, build_spec
from engine.runtime.core.users import ProcessUser, resolve_user
from skep.api.behavior_changes.v0_4 import INVALID_CONTAINER_OPTIONS
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.containers import HostConfig

log = structlog.get_logger(__name__)

_SHARED_PROPAGATIONS = frozenset({"shared", "rshared"})
_RECURSIVE_READ_ONLY_MIN_KERNEL = (5, 12)
_SLAVE_PROPAGATIONS = frozenset({"slave", "rslave"})


class MountedRootfs(Struct, frozen=True):
    """A mounted rootfs, and the container's user as resolved in it."""

    root: Path
    user: ProcessUser


async def prepare_rootfs(env: ContainersEnv, record: ContainerRecord, root: Path) -> MountedRootfs:
    """Resolve the user in a mounted rootfs, and create the working directory if it is missing.

    Errors:  InvalidArgument (no such user, no such directory).
    """
    await add_initial_files(env, record, root)
    user = await lookup_user(env, root, record.config.User, record.host_config.GroupAdd)
    return MountedRootfs(root, user)


async def add_initial_files(env: ContainersEnv, record: ContainerRecord, root: Path) -> None:
    """Create the files that Docker adds to an image at `create`. Errors: InvalidArgument.

    Skep adds them when the rootfs is first used, so that `create` need not mount the rootfs.
    """
    if not record.state.started_ns:
        await env.rootfs.add_standard_files(root)
    cwd = check_cwd(record.config.WorkingDir or "/")
    if cwd != "/":
        await env.rootfs.make_directory(root, cwd)


async def with_apparmor_profile(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Return the record with its AppArmor profile resolved. Errors: InvalidArgument, Internal."""
    if env.apparmor is None:
        return replace(record, apparmor_profile="")
    ref = joined_container(record.host_config.PidMode)
    owner_profile = env.store.unfiltered.resolve(ref).apparmor_profile if ref else None
    profile = await env.apparmor.resolve_profile(record.host_config, record.mounts, owner_profile)
    return replace(record, apparmor_profile=profile)


async def build_container_spec(
    env: ContainersEnv, record: ContainerRecord, mounted: MountedRootfs, sandbox: Sandbox | None
) -> dict[str, Any]:
    """Return config.json for a container whose rootfs is mounted and whose sandbox is open.

    Errors:  InvalidArgument, NotFound, Conflict (a joined container is not running).
    """
    mounts = await _build_spec_mounts(env, record)
    spec = build_spec(await gather_spec_input(env, record, mounted, sandbox, mounts))
    await _add_requested_devices(env, record, spec)
    if secret_env := await read_secret_env(env, record):
        spec["process"]["env"] = merge_env(spec["process"]["env"], secret_env)
    return spec


async def lookup_user(
    env: ContainersEnv, root: Path, user_spec: str, group_add: list[str] | None
) -> ProcessUser:
    """Look up "user:group" in the image. Errors: NoSuchUser, NoSuchGroup, IdOutOfRange."""
    passwd, group = await env.rootfs.read_all(root, "/etc/passwd", "/etc/group")
    return resolve_user(user_spec, passwd, group, group_add)


async def gather_spec_input(
    env: ContainersEnv,
    record: ContainerRecord,
    mounted: MountedRootfs,
    sandbox: Sandbox | None,
    mounts: list[SpecMount],
) -> SpecInput:
    """Return all inputs of a container's spec. Errors: InvalidArgument, Conflict."""
    host_config, settings = record.host_config, env.settings.current
    return SpecInput(
        container_id=record.id,
        config=with_link_environment(env, record),
        host_config=host_config,
        path=record.path,
        args=record.args,
        rootfs=str(mounted.root),
        user=mounted.user,
        hostname=record.config.Hostname or find_network_owner(env, record).config.Hostname,
        features=env.kernel.features(),
        namespaces=_resolve_namespaces(env, record, sandbox),
        cgroups_path=resolve_cgroups_path(env, host_config, record.id),
        own_network=joined_container(host_config.NetworkMode) is None and sandbox is not None,
        mounts=mounts,
        files=get_etc_paths(env, record),
        shm_source=_resolve_shm_source(env, record),
        shm_size=settings.default_shm_size,
        host_devices=await env.kernel.list_devices() if host_config.Privileged else (),
        devices=[
            (mapping, await _find_mapped_devices(env, mapping.PathOnHost))
            for mapping in host_config.Devices or []
        ],
        block_devices=await lookup_block_devices(env, record.host_config),
        init_path=await pin_init(env, record, _find_init_path(env, host_config)),
        default_ulimits=settings.default_ulimits,
        no_new_privileges=settings.no_new_privileges,
        seccomp_profile=_load_seccomp_profile(env),
        ids=get_id_maps(env, record),
        apparmor_profile=record.apparmor_profile,
        process_label=record.process_label if env.selinux else "",
        mount_label=get_mount_label(env, record),
    )


def _resolve_namespaces(
    env: ContainersEnv, record: ContainerRecord, sandbox: Sandbox | None
) -> Namespaces:
    host_config = record.host_config
    return Namespaces(
        network=HOST if sandbox is None else sandbox.netns_path,
        pid=_namespace_for_mode(env, host_config.PidMode, "pid"),
        ipc=_namespace_for_mode(env, host_config.IpcMode, "ipc"),
        uts=HOST if host_config.UTSMode == "host" else "",
        cgroup=HOST if host_config.CgroupnsMode == "host" else "",
        user=_resolve_user_namespace(env, record, sandbox),
    )


def _resolve_user_namespace(
    env: ContainersEnv, record: ContainerRecord, sandbox: Sandbox | None
) -> str:
    if get_id_maps(env, record) is None:
        return HOST
    joined = find_joined_user_namespace(env, record)
    if joined or sandbox is None:
        return joined or HOST
    return sandbox.userns_path


def _namespace_for_mode(env: ContainersEnv, mode: str, kind: str) -> str:
    """Return HOST, the path of another container's namespace, or "" for a new namespace."""
    ref = joined_container(mode)
    if ref is None:
        return HOST if mode == "host" else ""
    return f"/proc/{_get_joined_pid(env, ref, kind)}/ns/{kind}"


def _get_joined_pid(env: ContainersEnv, ref: str, kind: str) -> int:
    other = env.store.unfiltered.resolve(ref)
    if not other.state.has_process:
        raise Conflict(f"cannot join {kind.upper()} of a non running container: {other.id}")
    if kind == "ipc" and other.host_config.IpcMode not in {"shareable", "host"}:
        raise Conflict(
            f"can't join IPC of container {other.id}: non-shareable IPC "
            "(hint: use IpcMode:shareable for the donor container)"
        )
    return other.state.pid


def _resolve_shm_source(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the host directory of a shared /dev/shm, "" for a private one."""
    if record.host_config.IpcMode == "shareable":
        return str(env.files.shm(record.id))
    ref = joined_container(record.host_config.IpcMode)
    if ref is None or env.store.unfiltered.resolve(ref).host_config.IpcMode == "host":
        return ""
    return str(env.files.shm(env.store.unfiltered.resolve(ref).id))


async def _build_spec_mounts(env: ContainersEnv, record: ContainerRecord) -> list[SpecMount]:
    sources = await resolve_sources(env, record)
    for mount in record.mounts:
        if mount.kind == "bind" and mount.propagation in _SHARED_PROPAGATIONS | _SLAVE_PROPAGATIONS:
            await _check_propagation(env, mount)
    has_recursive_ro = env.kernel.features().kernel >= _RECURSIVE_READ_ONLY_MIN_KERNEL
    return [
        _build_spec_mount(mount, sources, has_recursive_ro=has_recursive_ro)
        for mount in record.mounts
    ]


def _build_spec_mount(
    mount: MountRecord, sources: Mapping[str, str], *, has_recursive_ro: bool
) -> SpecMount:
    if mount.deep_read_only and not has_recursive_ro:
        raise InvalidArgument(
            "rro is not supported: recursively read-only mounts need kernel 5.12 or newer"
        )
    return SpecMount(
        destination=mount.destination,
        source=sources.get(mount.destination, ""),
        read_only=mount.read_only,
        is_recursive_read_only=has_recursive_ro and not mount.shallow_read_only,
        non_recursive=mount.non_recursive,
        propagation=mount.propagation or ("" if mount.kind == "volume" else "rprivate"),
        options=mount.options,
    )


async def _check_propagation(env: ContainersEnv, mount: MountRecord) -> None:
    mount_point, actual = await env.kernel.read_propagation(mount.source)
    if mount.propagation in _SHARED_PROPAGATIONS and actual != "shared":
        raise InvalidArgument(
            f"path {mount.source} is mounted on {mount_point} but it is not a shared mount"
        )
    if mount.propagation in _SLAVE_PROPAGATIONS and actual not in {"shared", "slave"}:
        is_in_data_root = Path(mount.source).is_relative_to(env.settings.current.data_root)
        if not (mount.default_propagation or is_in_data_root):
            raise InvalidArgument(
                f"path {mount.source} is mounted on {mount_point} "
                "but it is not a shared or slave mount"
            )
        # A private bind is harmless: removing a mount point on the host also detaches its copies.
        log.warning("container.bind_stays_private", source=mount.source)


async def _find_mapped_devices(env: ContainersEnv, path: str) -> Sequence[Device]:
    may_be_empty = INVALID_CONTAINER_OPTIONS.is_disabled_at(env.settings.compatibility_level)
    return await env.kernel.find_devices(path, may_be_empty=may_be_empty)


async def lookup_block_devices(env: ContainersEnv, host_config: HostConfig) -> dict[str, Device]:
    """Look up the devices that have block I/O limits, by path. Errors: InvalidArgument."""
    by_path = {}
    for path in block_device_paths(host_config):
        devices = await env.kernel.find_devices(path)
        if not devices:
            raise InvalidArgument(f"no such block device: {path}")
        by_path[path] = devices[0]
    return by_path


def _find_init_path(env: ContainersEnv, host_config: HostConfig) -> str:
    """Return the init binary; "" if init is off or the PID namespace is shared."""
    is_enabled = (
        host_config.Init if isinstance(host_config.Init, bool) else env.settings.current.init
    )
    if host_config.PidMode or not is_enabled:
        return ""
    path = env.settings.current.init_path or env.files.find_init_binary()
    if not path:
        raise InvalidArgument(
            "no init program was found: install catatonit or tini-static, or set init-path"
        )
    return path


def _load_seccomp_profile(env: ContainersEnv) -> str:
    configured = env.settings.current.seccomp_profile
    if configured in {"", "builtin", "unconfined"}:
        return "" if configured == "builtin" else configured
    text = env.files.read_text(Path(configured))
    if not text:
        raise InvalidArgument(f"opening seccomp profile ({configured}) failed")
    return text


async def _add_requested_devices(
    env: ContainersEnv, record: ContainerRecord, spec: dict[str, Any]
) -> None:
    """Apply the CDI edits of the requested devices to the OCI spec.

    Errors:  InvalidArgument (unknown device or driver, device node missing on the host).
    """
    requests = record.host_config.DeviceRequests
    if not requests:
        return
    specs = await env.kernel.cdi_specs(env.settings.current.cdi_spec_dirs)
    edits = collect_edits(select_devices(requests, specs))
    apply_edits(spec, [await _complete_edits(env, edit) for edit in edits])


async def _complete_edits(env: ContainersEnv, edits: Edits) -> Edits:
    return replace(
        edits, device_nodes=[await _complete_device_node(env, node) for node in edits.device_nodes]
    )


async def _complete_device_node(env: ContainersEnv, node: DeviceNode) -> DeviceNode:
    """Fill in a device node's type, numbers and mode from the host's node."""
    if node.type in {"b", "c", "u"} and (node.major or node.minor):
        return node
    host_node = (await env.kernel.find_devices(node.host_path or node.path))[0]
    return replace(
        node,
        type=host_node.kind,
        major=host_node.major,
        minor=host_node.minor,
        file_mode=host_node.mode if node.file_mode is None else node.file_mode,
        uid=host_node.uid if node.uid is None else node.uid,
        gid=host_node.gid if node.gid is None else node.gid,
    )
