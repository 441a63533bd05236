"""Validate the request for a new container, and build its record."""

from __future__ import annotations

from itertools import filterfalse
from pathlib import PurePosixPath

from msgspec import convert, to_builtins
from msgspec.structs import replace

from engine.containers.api_socket import redirect_docker_socket
from engine.containers.cgroups import default_cgroupns_mode
from engine.containers.core import create_checks
from engine.containers.core.container_state import LifecycleState
from engine.containers.core.ignored_options import list_ignored_options
from engine.containers.core.merge import command_line, merge
from engine.containers.endpoints import (
    list_endpoint_warnings,
    requests_only_none,
    resolve_endpoints,
)
from engine.containers.env import ContainersEnv
from engine.containers.host_checks import check_host_config
from engine.containers.links import resolve_link_targets
from engine.containers.log_delivery import check_log_driver
from engine.containers.log_source import render_tag
from engine.containers.record import ContainerRecord
from engine.images.record import ImageRecord
from engine.images.select_platform import describe_manifest
from engine.networks.publish import may_publish
from engine.runtime.core import docker_paths
from engine.runtime.core.docker_paths import is_limited_socket
from engine.runtime.core.environment import check_cwd
from engine.runtime.core.mount_points import list_volumes_from_names, plan_mounts
from engine.runtime.core.mount_record import (
    MountRecord,
    check_data_root_propagation,
    with_data_root_propagation,
    with_shallow_read_only,
)
from skep.api.errors import InvalidArgument, NoSuchContainer, NoSuchImage
from skep.api.ids import new_id, short_id
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HostConfig, LogConfig
from skep.api.types.networks import EndpointSettings

# Maps containerd's shim names to runtime names.
_RUNTIME_BY_SHIM = {"io.containerd.runc.v2": "runc"}


async def build_record(
    env: ContainersEnv,
    request: ContainerCreateRequest,
    image: ImageRecord,
    container_id: str,
    name: str,
    *,
    is_task: bool,
    shallow_read_only: bool,
) -> tuple[ContainerRecord, list[str]]:
    """Build the record from the request, its image and the daemon's settings."""
    requested_config = convert(to_builtins(request), ContainerConfig)
    host_config = _with_defaults(env, request.HostConfig or HostConfig())
    if host_config.NetworkMode == "bridge" and requests_only_none(request.NetworkingConfig):
        host_config = replace(host_config, NetworkMode="none")
    create_checks.check(requested_config, host_config)
    level = env.settings.compatibility_level
    network_warnings = create_checks.check_unusable_network_options(request, host_config, level)
    await check_log_driver(env, host_config.LogConfig.Type)
    config = merge(requested_config, image.config)
    config = replace(config, WorkingDir=config.WorkingDir and check_cwd(config.WorkingDir))
    create_checks.check(replace(config, Hostname=""), host_config)
    host_config, warnings = check_host_config(env, host_config)
    mounts = _plan_mounts(
        env, config, host_config, is_task=is_task, shallow_read_only=shallow_read_only
    )
    mounts, socket_warnings = await redirect_docker_socket(env, mounts, is_task=is_task)
    warnings += [*socket_warnings, *network_warnings]
    host_config = _resolve_namespace_modes(env, host_config)
    host_config = resolve_link_targets(env, host_config)
    endpoints = resolve_endpoints(env, requested_config, host_config, request.NetworkingConfig)
    warnings += list_ignored_options(request, host_config, env.settings.current.default_shm_size)
    warnings += list_endpoint_warnings(env, endpoints)
    warnings += _list_port_warnings(env, host_config, endpoints)
    path, args = command_line(config)
    log_path = env.files.directory(container_id) / f"{container_id}.log"
    record = ContainerRecord(
        id=container_id,
        name=name,
        created_ns=env.clock.now_ns(),
        image_id=image.id,
        image_ref=request.Image,
        image_manifest=describe_manifest(image, env.images.store.find_index(request.Image)),
        chain_ids=image.chain_ids,
        config=replace(config, Hostname=_choose_hostname(env, config, host_config, container_id)),
        host_config=host_config,
        path=path,
        args=args,
        state=LifecycleState(),
        mounts=mounts,
        endpoints=endpoints,
        requested_endpoints=endpoints,
        log_path="" if host_config.LogConfig.Type == "none" else str(log_path),
        runtime=host_config.Runtime,
    )
    render_tag(env, record)  # rejects an invalid tag template
    if env.apparmor is not None:
        warnings += await env.apparmor.list_warnings()
    if env.selinux is not None:
        record = await env.selinux.assign_labels(env, record)
    return record, warnings


def _list_port_warnings(
    env: ContainersEnv, host_config: HostConfig, endpoints: dict[str, EndpointSettings]
) -> list[str]:
    has_own_network = host_config.NetworkMode != "host"
    publishes = host_config.PortBindings or (host_config.PublishAllPorts and endpoints)
    if publishes and has_own_network and not may_publish(env.networks, endpoints):
        return ["Published ports are discarded: no network of the container publishes any"]
    return []


def _with_defaults(env: ContainersEnv, requested: HostConfig) -> HostConfig:
    """Return the host configuration with the daemon's defaults, as inspect shows it."""
    settings, features = env.settings.current, env.kernel.features()
    runtime = _RUNTIME_BY_SHIM.get(requested.Runtime, requested.Runtime) or settings.default_runtime
    if runtime not in settings.runtimes:
        raise InvalidArgument(f"unknown or invalid runtime name: {runtime}")
    log_config = requested.LogConfig
    if log_config.Type in {"", settings.log_driver}:
        options = {**settings.log_opts, **(log_config.Config or {})}
        log_config = LogConfig(settings.log_driver, options)
    return replace(
        requested,
        Runtime=runtime,
        LogConfig=replace(log_config, Config=log_config.Config or {}),
        NetworkMode=create_checks.network_mode(requested),
        ShmSize=requested.ShmSize or settings.default_shm_size,
        IpcMode=requested.IpcMode or settings.default_ipc_mode,
        CgroupnsMode=requested.CgroupnsMode or default_cgroupns_mode(env),
        PortBindings=requested.PortBindings or {},
        PidsLimit=requested.PidsLimit if (requested.PidsLimit or 0) > 0 else None,
        RestartPolicy=replace(requested.RestartPolicy, Name=requested.RestartPolicy.Name or "no"),
        OomKillDisable=requested.OomKillDisable
        or (False if features.has_oom_kill_disable else None),
    )


def _plan_mounts(
    env: ContainersEnv,
    config: ContainerConfig,
    host_config: HostConfig,
    *,
    is_task: bool,
    shallow_read_only: bool,
) -> list[MountRecord]:
    data_root = str(env.settings.current.data_root)

    def adjust(mount: MountRecord) -> MountRecord:
        mount = with_data_root_propagation(mount, data_root)
        if not is_task:  # existing services must keep working, so tasks are exempt
            check_data_root_propagation(mount, data_root)
        return with_shallow_read_only(mount) if shallow_read_only else mount

    volumes_from = {
        ref: [*filterfalse(is_limited_socket, _resolve_container(env, ref).mounts)]
        for ref in list_volumes_from_names(host_config)
    }
    mounts = _name_anonymous_volumes(plan_mounts(host_config, config.Volumes, volumes_from, adjust))
    if (settings := env.settings.current).docker_paths:
        mounts = docker_paths.redirect_mounts(
            mounts, PurePosixPath(data_root), has_json_logs=settings.json_log_files
        )
    return [_resolve_image_mount(env, mount) for mount in mounts]


def _name_anonymous_volumes(mounts: list[MountRecord]) -> list[MountRecord]:
    # Name anonymous volumes in advance, so that they are recorded before they are created.
    return [
        replace(mount, volume=new_id()) if mount.kind == "volume" and not mount.volume else mount
        for mount in mounts
    ]


def _resolve_image_mount(env: ContainersEnv, mount: MountRecord) -> MountRecord:
    """Resolve the reference of an image mount to an image id, since a tag can be moved."""
    if mount.kind != "image" or mount.image_id:
        return mount
    try:
        image = env.images.store.resolve(mount.source)
    except NoSuchImage as error:
        # Not 404: clients would conclude that the container's own image is missing, and pull it.
        message = f'invalid mount config for type "image": {error.message}'
        raise InvalidArgument(message) from error
    return replace(mount, image_id=image.id, chain_ids=image.chain_ids)


def _resolve_container(env: ContainersEnv, ref: str) -> ContainerRecord:
    try:
        return env.store.unfiltered.resolve(ref)
    except NoSuchContainer as error:
        # Not 404: clients would conclude that an image is missing, and pull it.
        raise InvalidArgument(error.message) from error


def _resolve_namespace_modes(env: ContainersEnv, host_config: HostConfig) -> HostConfig:
    """Replace the name in each `container:<name>` mode by the id, which survives a rename."""

    def resolve_mode(mode: str) -> str:
        ref = create_checks.joined_container(mode)
        return mode if ref is None else f"container:{_resolve_container(env, ref).id}"

    def resolve_network_mode(mode: str) -> str:
        try:
            return resolve_mode(mode)
        except InvalidArgument as error:
            # As in Docker, accept a container that does not exist yet, and resolve it at each
            # start. Reject it under an access policy, where another scope could take the name.
            if env.scopes.get_policy() or not isinstance(error.__cause__, NoSuchContainer):
                raise
            return mode

    return replace(
        host_config,
        NetworkMode=resolve_network_mode(host_config.NetworkMode),
        PidMode=resolve_mode(host_config.PidMode),
        IpcMode=resolve_mode(host_config.IpcMode),
    )


def _choose_hostname(
    env: ContainersEnv, config: ContainerConfig, host_config: HostConfig, container_id: str
) -> str:
    if config.Hostname:
        return config.Hostname
    if host_config.NetworkMode == "host" or host_config.UTSMode == "host":
        return env.files.hostname()
    if create_checks.joined_container(host_config.NetworkMode):
        return ""
    return short_id(container_id)
