"""Create a container, for `docker create` and `docker run`."""

from __future__ import annotations

import dataclasses
import secrets
from collections.abc import Mapping
from contextlib import AsyncExitStack
from itertools import filterfalse
from typing import Protocol

import structlog
from msgspec import convert, to_builtins
from msgspec.structs import replace

from api.data_root import data_root_hint
from api.errors import Conflict, InvalidArgument, NoSuchContainer, NoSuchImage, SkepError
from api.ids import new_id, short_id
from api.types.containers import (
    ContainerConfig,
    ContainerCreateRequest,
    ContainerCreateResponse,
    HostConfig,
    LogConfig,
)
from engine.containers.api_socket import redirect_docker_socket
from engine.containers.endpoints import requests_only_none, resolve_endpoints
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.host_checks import check_host_config, default_cgroupns_mode
from engine.containers.links import check_links
from engine.containers.log_source import render_tag
from engine.containers.record import ContainerRecord
from engine.containers.store import NameInUse
from engine.core.containers import create_checks
from engine.core.containers.container_state import LifecycleState
from engine.core.containers.merge import command_line, merge
from engine.core.containers.names import check_name, random_name
from engine.core.images.platform import format_platform, matches_platform, parse_platform
from engine.core.owners import find_labelled_stack
from engine.core.runtime.bind_defaults import (
    check_data_root_propagation,
    with_data_root_propagation,
    with_shallow_read_only,
)
from engine.core.runtime.docker_socket import is_limited_socket
from engine.core.runtime.mount_points import (
    HiddenFile,
    MountRecord,
    plan_mounts,
    volumes_from_names,
    with_hidden_files,
)
from engine.core.runtime.oci_spec import check_cwd
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.select_platform import choose_image
from engine.networks.publish import may_publish
from engine.volumes.acquire import acquire
from engine.volumes.create import create as create_volume
from engine.volumes.release import release
from engine.volumes.remove import remove as remove_volume
from registry.core.manifest import OciPlatform

log = structlog.get_logger(__name__)

# Maps containerd's shim names to runtime names.
_RUNTIME_BY_SHIM = {"io.containerd.runc.v2": "runc"}
_MAX_NAME_ATTEMPTS = 64


class Admission(Protocol):
    """Applies the access policy to a new container; see `engine.access.admission`."""

    def select_images(self, stack: str) -> ImagesEnv:
        """Return the images that a container of a stack may use."""
        ...

    def adjust(self, record: ContainerRecord) -> ContainerRecord:
        """Return the record as the policy wants it."""
        ...

    def check(self, record: ContainerRecord) -> None:
        """Return if the policy allows the container. Errors: PermissionDenied."""
        ...


async def create(
    env: ContainersEnv,
    request: ContainerCreateRequest,
    name: str = "",
    files: Mapping[str, HiddenFile] | None = None,
    platform: str = "",
    *,
    secret_env: Mapping[str, str] | None = None,
    is_task: bool = False,
    shallow_read_only: bool = False,
    owner: str | None = None,
    admission: Admission | None = None,
) -> ContainerCreateResponse:
    """Create a container atomically.

    `files` maps container paths to host files, which are mounted read-only and hidden from inspect.
    `secret_env` maps the names of secret variables to the host files with their values.
    An image for another platform causes a warning, unless `platform` requests that platform.
    With `shallow_read_only`, submounts of read-only binds stay writable.
    `is_task` marks a service's container; see `redirect_docker_socket`.
    `owner` is the stack of the container and its new volumes; by default, the request's label.

    The record is persisted first and the writable layer is created last. A record without a layer
    is therefore an interrupted create, which the daemon rolls back at its next startup.

    Errors:  InvalidArgument, NoSuchImage, NameInUse, UntrustedImage, Internal; NotFound if the
             image exists, but not for the platform: clients then pull it.
    """
    if admission is not None:
        env = dataclasses.replace(env, images=admission.select_images(owner or ""))
    container_id = new_id()
    async with AsyncExitStack() as rollback:
        reserved_name = _reserve_name(env, name, container_id)
        rollback.callback(env.store.release_name, reserved_name, container_id)
        host_platform = env.images.platform
        platforms = [parse_platform(platform, host_platform)] if platform else []
        image = choose_image(env.images, request.Image, *platforms)
        platform_warnings = (
            []
            if platforms or matches_platform(image.platform, host_platform)
            else [_format_platform_warning(image, host_platform)]
        )
        rollback.enter_context(env.images.store.holding([image.id, *image.chain_ids]))
        trust_warnings = await env.trust.check(request.Image, image)
        record, warnings = await _build_record(
            env,
            request,
            image,
            container_id,
            reserved_name,
            is_task=is_task,
            shallow_read_only=shallow_read_only,
        )
        record = replace(
            record, owner=find_labelled_stack(request.Labels) if owner is None else owner
        )
        if admission is not None:
            record = admission.adjust(replace(record, is_restricted=True))
            admission.check(record)
        warnings += await _prepare_bind_sources(env, record.mounts)
        trust_warnings += await _check_image_mounts(env, record.mounts)
        record = replace(
            record,
            mounts=with_hidden_files(record.mounts, files or {}),
            secret_env=dict(secret_env or {}),
        )
        await _create_resources(env, record, rollback)
        if admission is not None:
            admission.check(record)  # another request may have created a volume meanwhile
        env.store.set(record)
        rollback.pop_all()
    publish_event(env, record, "create")
    return ContainerCreateResponse(container_id, [*platform_warnings, *trust_warnings, *warnings])


def _format_platform_warning(image: ImageRecord, host: OciPlatform) -> str:
    """Return the warning that the image's platform differs from the host's."""
    return (
        f"The requested image's platform ({format_platform(image.platform)}) does not match the "
        f"detected host platform ({format_platform(host)}) and no specific platform was requested"
    )


def _reserve_name(env: ContainersEnv, name: str, container_id: str) -> str:
    if name:
        requested = check_name(name)
        env.store.reserve_name(requested, container_id)
        return requested
    for attempt in range(_MAX_NAME_ATTEMPTS):
        candidate = random_name(secrets.randbelow, attempt)
        try:
            env.store.reserve_name(candidate, container_id)
        except NameInUse:
            continue
        return candidate
    raise Conflict("no free name was found: choose a name for the container")


async def _build_record(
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
    config = merge(requested_config, image.config)
    config = replace(config, WorkingDir=config.WorkingDir and check_cwd(config.WorkingDir))
    create_checks.check(replace(config, Hostname=""), host_config)
    host_config, warnings = check_host_config(env, host_config)
    mounts = _plan_mounts(
        env, config, host_config, is_task=is_task, shallow_read_only=shallow_read_only
    )
    mounts, socket_warnings = await redirect_docker_socket(env, mounts, is_task=is_task)
    warnings += socket_warnings
    host_config = _resolve_namespace_modes(env, host_config)
    check_links(env, host_config)
    endpoints = resolve_endpoints(env, requested_config, host_config, request.NetworkingConfig)
    has_own_network = host_config.NetworkMode != "host"
    if host_config.PortBindings and has_own_network and not may_publish(env.networks, endpoints):
        warnings.append("Published ports are discarded: no network of the container publishes any")
    path, args = command_line(config)
    log_path = env.files.directory(container_id) / f"{container_id}.log"
    record = ContainerRecord(
        id=container_id,
        name=name,
        created_ns=env.clock.now_ns(),
        image_id=image.id,
        image_ref=request.Image,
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
    render_tag(env, record)
    return record, warnings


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
        for ref in volumes_from_names(host_config)
    }
    mounts = _name_anonymous_volumes(plan_mounts(host_config, config.Volumes, volumes_from, adjust))
    return [_resolve_image_mount(env, mount) for mount in mounts]


async def _create_resources(
    env: ContainersEnv, record: ContainerRecord, rollback: AsyncExitStack
) -> None:
    rollback.push_async_callback(env.store.drop, record.id)
    await env.store.write(record)
    for mount in record.mounts:
        if mount.volume:
            await _create_volume(env, record, mount, rollback)
    rollback.push_async_callback(env.images.snapshotter.remove, record.id)
    await env.images.snapshotter.prepare(record.id, record.chain_ids)
    mounted_layers = [chain_id for mount in record.mounts for chain_id in mount.chain_ids]
    if mounted_layers:
        await env.images.snapshotter.hold(record.id, mounted_layers)


async def _create_volume(
    env: ContainersEnv, record: ContainerRecord, mount: MountRecord, rollback: AsyncExitStack
) -> None:
    labels = dict(mount.volume_labels or {})
    if mount.anonymous:
        labels["com.docker.volume.anonymous"] = ""
    is_new = env.volumes.store.find(mount.volume) is None
    volume = await create_volume(
        env.volumes,
        mount.volume,
        driver=mount.driver,
        options=mount.volume_options,
        labels=labels or None,
        owner=record.stack,
    )
    if is_new and volume.owner == record.stack:  # another scope may have been faster
        rollback.push_async_callback(_roll_back_volume, env, mount.volume)
    acquire(env.volumes, mount.volume, record.id)
    rollback.callback(release, env.volumes, mount.volume, record.id)


async def _roll_back_volume(env: ContainersEnv, name: str) -> None:
    try:
        await remove_volume(env.volumes, name, force=True)
    except SkepError as error:
        log.warning("container.volume_left", volume=name, reason=error.message)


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


async def _check_image_mounts(env: ContainersEnv, mounts: list[MountRecord]) -> list[str]:
    """Apply the trust policy to mounted images, whose programs a container can run."""
    warnings = []
    for mount in mounts:
        if image := env.images.store.find(mount.image_id):
            warnings += await env.trust.check(mount.source, image)
    return warnings


async def _prepare_bind_sources(env: ContainersEnv, mounts: list[MountRecord]) -> list[str]:
    """Reject or create missing sources of bind mounts; return warnings."""
    binds = [mount for mount in mounts if mount.kind == "bind"]
    data_root = str(env.settings.current.data_root)
    hints = {mount.source: data_root_hint(mount.source, data_root) for mount in binds}
    must_exist = [mount.source for mount in binds if not mount.make_source]
    for path in await env.files.find_missing_paths(must_exist) if must_exist else []:
        raise InvalidArgument(
            f'invalid mount config for type "bind": bind source path does not exist: {path}'
            + (f" ({hints[path]})" if hints[path] else "")
        )
    to_create = [mount.source for mount in binds if mount.make_source]
    if to_create:
        await env.files.make_directories(to_create)
    return [hint for hint in hints.values() if hint]


def _resolve_container(env: ContainersEnv, ref: str) -> ContainerRecord:
    try:
        return env.store.resolve(ref)
    except NoSuchContainer as error:
        # Not 404: clients would conclude that an image is missing, and pull it.
        raise InvalidArgument(error.message) from error


def _resolve_namespace_modes(env: ContainersEnv, host_config: HostConfig) -> HostConfig:
    """Replace the name in each `container:<name>` mode by the id, which survives a rename."""

    def resolve_mode(mode: str) -> str:
        ref = create_checks.joined_container(mode)
        return mode if ref is None else f"container:{_resolve_container(env, ref).id}"

    return replace(
        host_config,
        NetworkMode=resolve_mode(host_config.NetworkMode),
        PidMode=resolve_mode(host_config.PidMode),
        IpcMode=resolve_mode(host_config.IpcMode),
    )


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
