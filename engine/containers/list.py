"""List containers, for `docker ps`."""

from __future__ import annotations

import heapq
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache

from msgspec import UNSET
from msgspec.structs import replace

from engine.containers.core.container_filters import (
    ContainerFilters,
    FilterAttributes,
    check_list_filters,
    includes_stopped,
    matches,
)
from engine.containers.core.container_state import Status, status_text
from engine.containers.env import ContainersEnv
from engine.containers.inspect import measure_sizes, render_endpoints
from engine.containers.record import ContainerRecord
from engine.containers.render import effective_network_mode, render_mount_points, render_ports
from engine.containers.tracker import CachedSummary
from engine.core.links import parse_links
from skep.api.access.image_namespaces import split_namespace
from skep.api.errors import SkepError
from skep.api.references import parse_normalized
from skep.api.types.containers import (
    ContainerSummary,
    HealthSummary,
    SummaryHostConfig,
    SummaryNetworkSettings,
)
from skep.process.times import SECOND_NS


async def list_containers(
    env: ContainersEnv,
    *,
    include_stopped: bool = False,
    limit: int = 0,
    size: bool = False,
    filters: ContainerFilters | None = None,
    health: bool = True,
    manifests: bool = False,
) -> list[ContainerSummary]:
    """Return container summaries, newest first.

    Only running containers are listed unless `include_stopped`, `limit` or a status filter is set.
    `health` adds the health summary (API 1.52+), `manifests` the manifest descriptor (API 1.48+).

    Errors:  InvalidFilter, InvalidArgument, NoSuchContainer (before, since).
    """
    filters = filters or {}
    check_list_filters(filters)
    selects_stopped = include_stopped or limit > 0 or includes_stopped(filters)
    records = _select_records(env, filters, include_stopped=selects_stopped)
    if not records:
        return []
    if limit > 0:
        records = heapq.nlargest(limit, records, key=lambda record: record.created_ns)
    else:
        records = sorted(records, key=lambda record: record.created_ns, reverse=True)
    now_ns = env.clock.now_ns()
    rows = [
        _build_row(env, record, now_ns, health=health, manifests=manifests) for record in records
    ]
    if link_names := _collect_link_names(env):
        rows = [replace(row, Names=[*row.Names, *link_names.get(row.Id, ())]) for row in rows]
    if size:
        rows = [await _with_size(env, *pair) for pair in zip(rows, records, strict=True)]
    return rows


def without_annotations(rows: list[ContainerSummary]) -> list[ContainerSummary]:
    """Remove annotations from the summaries, for API versions before 1.46."""
    return [
        replace(row, HostConfig=SummaryHostConfig(row.HostConfig.NetworkMode))
        if row.HostConfig.Annotations
        else row
        for row in rows
    ]


def _collect_link_names(env: ContainersEnv) -> dict[str, list[str]]:
    """Map container ids to the additional names that links give them, such as "/web/db"."""
    by_id: dict[str, list[str]] = {}
    for owner in env.store.all():
        for target, alias in parse_links(owner.host_config):
            with suppress(SkepError):  # the target may have been removed
                names = by_id.setdefault(env.store.resolve(target).id, [])
                names.append(f"/{owner.name}/{alias}")
    return by_id


def _build_row(
    env: ContainersEnv, record: ContainerRecord, now_ns: int, *, health: bool, manifests: bool
) -> ContainerSummary:
    row = _get_cached_summary(env, record, _get_display_image(env, record))
    health_state = record.health
    status = status_text(record.state, health_state.status if health_state else "", now_ns)
    manifest = record.image_manifest if manifests and record.image_manifest else UNSET
    if not health:
        return replace(row, Status=status, ImageManifestDescriptor=manifest)
    summary = (
        HealthSummary(health_state.status, health_state.failing_streak)
        if health_state
        else HealthSummary()
    )
    return replace(row, Status=status, Health=summary, ImageManifestDescriptor=manifest)


def _select_records(
    env: ContainersEnv, filters: ContainerFilters, *, include_stopped: bool
) -> list[ContainerRecord]:
    records = env.store.all()
    if not include_stopped:
        records = [record for record in records if record.state.is_running]
    if not any(filters.values()):
        return records
    before = min(
        (env.store.resolve(ref).created_ns for ref in filters.get("before", ())), default=None
    )
    since = max(
        (env.store.resolve(ref).created_ns for ref in filters.get("since", ())), default=None
    )
    ancestor_ids = _resolve_ancestors(env, filters.get("ancestor", ()))
    return [
        record
        for record in records
        if (before is None or record.created_ns < before)
        and (since is None or record.created_ns > since)
        and matches(build_filter_attributes(env, record), filters, ancestor_ids)
    ]


def _resolve_ancestors(env: ContainersEnv, refs: Iterable[str]) -> set[str]:
    image_ids: set[str] = set()
    for ref in refs:
        image_ids.update(_find_image_ids(env, _normalize_image_ref(ref)))
        with suppress(SkepError):  # an unknown image matches no container
            image_ids.add(env.images.store.resolve(ref).id)
    return image_ids


def _find_image_ids(env: ContainersEnv, name: str) -> set[str]:
    """Return the ids of the images with this normalized name, in any image namespace."""
    references = env.images.store.by_reference()
    return {references[stored] for stored in references if split_namespace(stored)[1] == name}


def build_filter_attributes(env: ContainersEnv, record: ContainerRecord) -> FilterAttributes:
    """Return the attributes that filters compare."""
    volumes: set[str] = set()
    for mount in record.mounts:
        volumes.update(name for name in (mount.volume, mount.source, mount.destination) if name)
    ports = render_ports(record)
    return FilterAttributes(
        id=record.id,
        name=record.name,
        status=record.state.status,
        exit_code=record.state.exit_code,
        health=record.health.status if record.health else "none",
        labels=record.config.Labels or {},
        images=_ancestor_image_ids(env, record),
        networks=record.endpoints.keys(),
        network_ids=[endpoint.NetworkID for endpoint in record.endpoints.values()],
        volumes=volumes,
        exposed={f"{port.PrivatePort}/{port.Type}" for port in ports},
        published={f"{port.PublicPort}/{port.Type}" for port in ports if port.PublicPort},
        is_task=record.is_task,
    )


def _ancestor_image_ids(env: ContainersEnv, record: ContainerRecord) -> set[str]:
    """Return the ids of images whose layer chain is a prefix of the container image's chain."""
    chain = set(record.chain_ids)
    return {record.image_id} | {
        image.id
        for image in env.images.store.all()
        if image.chain_ids and image.chain_ids[-1] in chain
    }


def _get_display_image(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the image reference given at create, or the image id if the tag has moved."""
    name, store = _normalize_image_ref(record.image_ref), env.images.store
    index = store.indexes.get(name)
    is_current = (
        store.get_image_id(name) == record.image_id
        or record.image_id in (index.images if index else ())
        or _resolves_to_own_image(env, record)
        # The image exists, but is not visible to the caller.
        or store.find(record.image_id) is not store.unfiltered.find(record.image_id)
        or name in store.list_names(record.image_id, store.list_namespaces(record.image_id))
    )
    return record.image_ref if is_current else record.image_id


def _resolves_to_own_image(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a reference by id or digest still resolves to the container's image."""
    try:
        return env.images.store.resolve(record.image_ref).id == record.image_id
    except SkepError:
        return False


@lru_cache(maxsize=1024)
def _normalize_image_ref(image_ref: str) -> str:
    try:
        return str(parse_normalized(image_ref).with_default_tag())
    except SkepError:
        return ""  # the container was created from an image id


async def _with_size(
    env: ContainersEnv, row: ContainerSummary, record: ContainerRecord
) -> ContainerSummary:
    if record.state.status in {Status.REMOVING, Status.DEAD}:
        return row
    writable_bytes, image_bytes = await measure_sizes(env, record)
    return replace(row, SizeRw=writable_bytes, SizeRootFs=writable_bytes + image_bytes)


def _get_cached_summary(
    env: ContainersEnv, record: ContainerRecord, image: str
) -> ContainerSummary:
    """Return a container's summary, cached until its record changes; `Status` is added later."""
    cached = env.tracker.summaries.get(record.id)
    if cached is not None and cached.record is record and cached.row.Image == image:
        return cached.row
    row = _build_summary(env, record, image)
    env.tracker.summaries[record.id] = CachedSummary(record, row)
    return row


def _build_summary(env: ContainersEnv, record: ContainerRecord, image: str) -> ContainerSummary:
    return ContainerSummary(
        Id=record.id,
        Names=[f"/{record.name}"],
        Image=image,
        ImageID=record.image_id,
        Command=_format_command(record),
        Created=record.created_ns // SECOND_NS,
        Ports=render_ports(record),
        Labels=record.config.Labels or {},
        State=record.state.status,
        Status="",
        HostConfig=SummaryHostConfig(
            effective_network_mode(record), record.host_config.Annotations or UNSET
        ),
        NetworkSettings=SummaryNetworkSettings(render_endpoints(record)),
        Mounts=render_mount_points(env, record),
    )


def _format_command(record: ContainerRecord) -> str:
    quoted = [f"'{arg}'" if " " in arg else arg for arg in record.args]
    return " ".join([record.path, *quoted])
