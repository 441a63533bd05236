"""List containers."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import lru_cache

from msgspec import UNSET
from msgspec.structs import replace

from api.errors import SkepError
from api.references import parse_normalized
from api.types.containers import (
    ContainerSummary,
    HealthSummary,
    SummaryHostConfig,
    SummaryNetworkSettings,
)
from engine.containers.env import ContainersEnv
from engine.containers.inspect import measure_sizes, render_endpoints
from engine.containers.live import CachedSummary
from engine.containers.record import ContainerRecord
from engine.containers.render import effective_network_mode, mount_points, port_rows
from engine.core.containers.container_filters import (
    FilterAttributes,
    ResolvedFilters,
    check_list,
    includes_stopped,
    matches,
)
from engine.core.containers.container_state import Status
from engine.core.containers.links import links_of
from engine.core.containers.status_text import status_text

_SECOND_NS = 1_000_000_000
_TASK_LABEL = "com.docker.swarm.task"

Wanted = Mapping[str, Collection[str]]


async def list_containers(
    env: ContainersEnv,
    *,
    include_stopped: bool = False,
    limit: int = 0,
    size: bool = False,
    filters: Wanted | None = None,
    health: bool = True,
) -> list[ContainerSummary]:
    """Return container summaries, newest first.

    Only running containers are listed unless `include_stopped`, `limit` or a status filter is set.
    `health` adds the health summary of API 1.52 and newer.

    Errors:  InvalidFilter, InvalidArgument, NoSuchContainer (before, since).
    """
    filters = filters or {}
    check_list(filters)
    stopped_too = include_stopped or limit > 0 or includes_stopped(filters)
    records = _select(env, filters, stopped_too=stopped_too)
    if limit > 0:
        records = heapq.nlargest(limit, records, key=_created)
    else:
        records = sorted(records, key=_created, reverse=True)
    now_ns = env.clock.now_ns()
    rows = [_row(env, record, now_ns, health=health) for record in records]
    if link_names := _link_names(env):
        rows = [replace(row, Names=[*row.Names, *link_names.get(row.Id, ())]) for row in rows]
    if size:
        rows = [await _with_size(env, *each) for each in zip(rows, records, strict=True)]
    return rows


def without_annotations(rows: list[ContainerSummary]) -> list[ContainerSummary]:
    """Return the rows as API versions before 1.46 have them."""
    return [
        replace(row, HostConfig=SummaryHostConfig(row.HostConfig.NetworkMode))
        if row.HostConfig.Annotations
        else row
        for row in rows
    ]


def _link_names(env: ContainersEnv) -> dict[str, list[str]]:
    """Return the names that other containers' links give to containers ("/web/db"), by id."""
    found: dict[str, list[str]] = {}
    for owner in env.store.all():
        for target, alias in links_of(owner.host_config):
            with suppress(SkepError):  # it may have been removed
                names = found.setdefault(env.store.resolve(target).id, [])
                names.append(f"/{owner.name}/{alias}")
    return found


def _created(record: ContainerRecord) -> int:
    return record.created_ns


def _row(
    env: ContainersEnv, record: ContainerRecord, now_ns: int, *, health: bool
) -> ContainerSummary:
    row = _cached_summary(env, record, _image_shown(env, record))
    now = record.health
    text = status_text(record.state, now.status if now else "", now_ns)
    if not health:
        return replace(row, Status=text)
    shown = HealthSummary(now.status, now.failing_streak) if now else HealthSummary()
    return replace(row, Status=text, Health=shown)


def _select(env: ContainersEnv, filters: Wanted, *, stopped_too: bool) -> list[ContainerRecord]:
    records = env.store.all()
    if not stopped_too:
        records = [record for record in records if record.state.is_running]
    if not any(filters.values()):
        return records
    before = min(
        (env.store.resolve(ref).created_ns for ref in filters.get("before", ())), default=None
    )
    since = max(
        (env.store.resolve(ref).created_ns for ref in filters.get("since", ())), default=None
    )
    resolved = ResolvedFilters(images=_ancestors(env, filters.get("ancestor", ())))
    return [
        record
        for record in records
        if (before is None or record.created_ns < before)
        and (since is None or record.created_ns > since)
        and matches(filter_attributes(env, record), filters, resolved)
    ]


def _ancestors(env: ContainersEnv, refs: Iterable[str]) -> set[str]:
    found = set()
    for ref in refs:
        try:
            found.add(env.images.store.resolve(ref).id)
        except SkepError:
            continue  # a filter without a known image matches no container
    return found


def filter_attributes(env: ContainersEnv, record: ContainerRecord) -> FilterAttributes:
    """Return the attributes that filters compare."""
    volumes: set[str] = set()
    for mount in record.mounts:
        volumes.update(each for each in (mount.volume, mount.source, mount.destination) if each)
    ports = port_rows(record)
    return FilterAttributes(
        id=record.id,
        name=record.name,
        status=record.state.status,
        exit_code=record.state.exit_code,
        health=record.health.status if record.health else "none",
        labels=record.config.Labels or {},
        images=_made_from(env, record),
        networks=record.endpoints.keys(),
        network_ids=[each.NetworkID for each in record.endpoints.values()],
        volumes=volumes,
        exposed={f"{each.PrivatePort}/{each.Type}" for each in ports},
        published={f"{each.PublicPort}/{each.Type}" for each in ports if each.PublicPort},
        is_task=_TASK_LABEL in (record.config.Labels or {}),
    )


def _made_from(env: ContainersEnv, record: ContainerRecord) -> set[str]:
    """Return the ids of images whose layers are the first layers of this container's image."""
    chain = set(record.chain_ids)
    return {record.image_id} | {
        image.id
        for image in env.images.store.all()
        if image.chain_ids and image.chain_ids[-1] in chain
    }


def _image_shown(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the requested image reference, or the image's id if that no longer names it."""
    name = _full_name(record.image_ref)
    index = env.images.store.indexes.of(name)
    is_current = (
        env.images.store.target(name) == record.image_id
        or record.image_id in (index.images if index else ())
        or _resolves_to_own_image(env, record)
    )
    return record.image_ref if is_current else record.image_id


def _resolves_to_own_image(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a reference by id or digest still finds the container's image."""
    try:
        return env.images.store.resolve(record.image_ref).id == record.image_id
    except SkepError:
        return False


@lru_cache(maxsize=1024)
def _full_name(image_ref: str) -> str:
    try:
        return str(parse_normalized(image_ref).with_default_tag())
    except SkepError:
        return ""  # the container was made from an id


async def _with_size(
    env: ContainersEnv, row: ContainerSummary, record: ContainerRecord
) -> ContainerSummary:
    if record.state.status in {Status.REMOVING, Status.DEAD}:
        return row
    writable, image = await measure_sizes(env, record)
    return replace(row, SizeRw=writable, SizeRootFs=writable + image)


def _cached_summary(env: ContainersEnv, record: ContainerRecord, image: str) -> ContainerSummary:
    """Return the row of a record, cached until the record changes; `Status` is added later."""
    kept = env.live.summaries.get(record.id)
    if kept is not None and kept.record is record and kept.row.Image == image:
        return kept.row
    row = _summary(env, record, image)
    env.live.summaries[record.id] = CachedSummary(record, row)
    return row


def _summary(env: ContainersEnv, record: ContainerRecord, image: str) -> ContainerSummary:
    return ContainerSummary(
        Id=record.id,
        Names=[f"/{record.name}"],
        Image=image,
        ImageID=record.image_id,
        Command=_command(record),
        Created=record.created_ns // _SECOND_NS,
        Ports=port_rows(record),
        Labels=record.config.Labels or {},
        State=record.state.status,
        Status="",
        HostConfig=SummaryHostConfig(
            effective_network_mode(record), record.host_config.Annotations or UNSET
        ),
        NetworkSettings=SummaryNetworkSettings(render_endpoints(record)),
        Mounts=mount_points(env, record),
    )


def _command(record: ContainerRecord) -> str:
    quoted = [f"'{each}'" if " " in each else each for each in record.args]
    return " ".join([record.path, *quoted])
