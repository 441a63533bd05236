"""Create a container, for `docker create` and `docker run`."""

from __future__ import annotations

import dataclasses
import secrets
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Protocol

import structlog
from msgspec.structs import replace

from engine.containers.core.names import check_name, random_name
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.new_record import build_record
from engine.containers.record import ContainerRecord
from engine.containers.scope_bridges import assign_bridges
from engine.containers.store import NameInUse
from engine.core.owners import find_labelled_stack
from engine.images.core.platform import format_platform, matches_platform, parse_platform
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.select_platform import choose_image
from engine.runtime.core.mount_points import HiddenFile, add_hidden_file_mounts
from engine.runtime.core.mount_record import MountRecord
from engine.volumes.create import create as create_volume
from engine.volumes.mount import acquire, release
from engine.volumes.remove import remove as remove_volume
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.data_root import data_root_hint
from skep.api.errors import Conflict, InvalidArgument, SkepError
from skep.api.ids import new_id
from skep.api.types.containers import ContainerCreateRequest, ContainerCreateResponse

log = structlog.get_logger(__name__)

_MAX_NAME_ATTEMPTS = 64


class Admission(Protocol):
    """Applies the access policy to a new container; see `engine.access.admission`."""

    def select_images(self, stack: str) -> ImagesEnv:
        """Return the image environment for a stack's containers."""

    def adjust(self, record: ContainerRecord) -> ContainerRecord:
        """Return the record with the policy's changes applied."""

    def check(self, record: ContainerRecord) -> None:
        """Raise PermissionDenied unless the policy allows the container."""


async def create(
    env: ContainersEnv,
    request: ContainerCreateRequest,
    name: str = "",
    files: Mapping[str, HiddenFile] | None = None,
    platform: str = "",
    *,
    secret_env: Mapping[str, str] | None = None,
    secret_env_files: Mapping[str, str] | None = None,
    secret_files: Sequence[str] = (),
    is_task: bool = False,
    task_stack: str = "",
    shallow_read_only: bool = False,
    owner: str | None = None,
    admission: Admission | Unrestricted,
) -> ContainerCreateResponse:
    """Create a container atomically.

    `files` maps container paths to host files, which are mounted read-only and hidden from inspect.
    `secret_env` maps secret environment variables to the host files that hold their values, and
    `secret_env_files` maps additional variables to the env files that define them.
    `secret_files` are the host files whose contents are masked in the output of health checks.
    If `platform` is not set, an image that does not match the host's platform causes a warning.
    With `shallow_read_only`, submounts of read-only binds stay writable.
    `is_task` marks a service's container; see `redirect_docker_socket`.
    `task_stack` is the stack in that service's labels.
    `owner` is the stack that owns the container and its new volumes. It defaults to the stack
    named in the request's labels.

    The record is persisted first and the writable layer is created last. A record without a layer
    is therefore an interrupted create, which the daemon rolls back at its next startup.

    Errors:  InvalidArgument, NoSuchImage, NameInUse, UntrustedImage, Internal; NotFound if the
             image exists only for other platforms, which prompts clients to pull it.
    """
    if admission is not UNRESTRICTED:
        env = dataclasses.replace(env, images=admission.select_images(owner or ""))
    container_id = new_id()
    async with AsyncExitStack() as rollback:
        reserved_name = _reserve_name(env, name, container_id)
        rollback.callback(env.store.release_name, reserved_name, container_id)
        image, platform_warnings = _choose_image(env, request.Image, platform)
        rollback.enter_context(env.images.store.holding([image.id, *image.chain_ids]))
        env.images.store.usage.touch(image.id, env.clock.now_ns())
        trust_warnings = await env.trust.check(env.images, request.Image, image)
        record, warnings = await build_record(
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
        if is_task:
            scopes = env.scopes.get_index()
            scope = None if scopes is None else scopes.by_stack.get(record.stack)
            record = replace(
                record, task_stack=task_stack, task_scope=scope.identity if scope else ""
            )
        if admission is not UNRESTRICTED:
            await assign_bridges(env)  # the containers of a bridge's former scope may have left it
            record = admission.adjust(replace(record, is_restricted=True))
            admission.check(record)
        warnings += await _prepare_bind_sources(env, record.mounts)
        trust_warnings += await _check_image_mounts(env, record.mounts)
        record = replace(
            record,
            mounts=add_hidden_file_mounts(record.mounts, files or {}),
            secret_env=dict(secret_env or {}),
            secret_env_files=dict(secret_env_files or {}),
            secret_files=[*secret_files],
        )
        await _create_resources(env, record, rollback)
        if admission is not UNRESTRICTED:
            admission.check(record)  # another request may have created a volume meanwhile
        env.store.set(record)
        rollback.pop_all()
    publish_event(env, record, "create")
    return ContainerCreateResponse(container_id, [*platform_warnings, *trust_warnings, *warnings])


def _choose_image(env: ContainersEnv, ref: str, platform: str) -> tuple[ImageRecord, list[str]]:
    """Return the image, with a warning on a platform mismatch unless `platform` is set."""
    host_platform = env.images.platform
    if platform:
        return choose_image(env.images, ref, parse_platform(platform, host_platform)), []
    image = choose_image(env.images, ref)
    if matches_platform(image.platform, host_platform):
        return image, []
    return image, [
        f"The requested image's platform ({format_platform(image.platform)}) does not match the "
        f"detected host platform ({format_platform(host_platform)}) and no specific platform was "
        "requested"
    ]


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
    # Never roll back a plugin's named volume: it may be pre-existing, or in use on another node.
    may_roll_back = volume.is_local or mount.anonymous
    # Check the owner, because a client in another access scope may have created the volume first.
    if is_new and may_roll_back and volume.owner == record.stack:
        rollback.push_async_callback(_roll_back_volume, env, mount.volume)
    acquire(env.volumes, mount.volume, record.id)
    rollback.callback(release, env.volumes, mount.volume, record.id)


async def _roll_back_volume(env: ContainersEnv, name: str) -> None:
    try:
        await remove_volume(env.volumes, name, force=True)
    except SkepError as error:
        log.warning("container.volume_left", volume=name, reason=error.message)


async def _check_image_mounts(env: ContainersEnv, mounts: list[MountRecord]) -> list[str]:
    """Apply the trust policy to image mounts, because a container can execute their files."""
    warnings = []
    for mount in mounts:
        if image := env.images.store.find(mount.image_id):
            warnings += await env.trust.check(env.images, mount.source, image)
    return warnings


async def _prepare_bind_sources(env: ContainersEnv, mounts: list[MountRecord]) -> list[str]:
    """Create the missing source directories of bind mounts, and return any warnings.

    A missing source is an error unless the mount has `make_source` set.
    """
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
