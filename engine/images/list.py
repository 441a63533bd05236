"""List and filter images, for `docker image ls`."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from engine.core.timestamps import parse_until
from engine.images.core.image_filters import (
    check_keys,
    matches_reference,
    parse_created_ns,
    parse_dangling_filter,
)
from engine.images.env import ImagesEnv
from engine.images.inspect import DESCRIPTOR_SINCE, find_parent_id
from engine.images.manifests import summarize_manifests
from engine.images.record import ImageRecord
from skep.api.filters import passes_label_filters
from skep.api.references import Reference
from skep.api.types.images import ImageSummary
from skep.process.times import SECOND_NS

CONTAINER_COUNT_SINCE = (1, 51)
_NONE_TAGS_REMOVED_IN = (1, 43)
_VIRTUAL_SIZE_REMOVED_IN = (1, 44)
_NOT_COMPUTED = -1  # the API's value for `SharedSize` and `Containers` if they were not requested

FilterValues = Mapping[str, Collection[str]]


def list_images(
    env: ImagesEnv,
    filters: FilterValues,
    *,
    shared_size: bool = False,
    manifests: bool = False,
    count_containers: bool = True,
    version: tuple[int, int],
) -> list[ImageSummary]:
    """Return the images that match the filters, newest first.

    A multi-platform index appears once, as its image for the host's platform; its other images are
    omitted unless they have their own references.

    Errors:  InvalidArgument (filter), NoSuchImage (before, since).
    """
    check_keys(filters)
    dangling = parse_dangling_filter(filters)
    after_ns, before_ns = _parse_time_filters(env, filters)
    container_counts = Counter(ref.image_id for ref in env.container_image_refs())
    shared_sizes = _compute_shared_layer_sizes(env) if shared_size else {}
    catalog = env.store.catalog
    rows: list[tuple[int, ImageSummary]] = []
    for image in env.store.all():
        created_ns, labels = parse_created_ns(image.created), image.config.Labels or {}
        if not after_ns < created_ns < before_ns or not passes_label_filters(labels, filters):
            continue
        index_names = catalog.indexes.find_index_references(image.id)
        if index_names and not catalog.has_own_name(image.id, index_names):
            continue
        names = catalog.list_names(image.id)
        matching_names = [
            name for name in names if matches_reference(name, filters.get("reference", ()))
        ]
        if filters.get("reference") and not matching_names:
            continue
        if (dangling and any(name.tag for name in names)) or (dangling is False and not names):
            continue
        shared_bytes = sum(shared_sizes.get(chain, 0) for chain in image.chain_ids)
        index = catalog.find_image_index(image.id)
        container_count = sum(
            container_counts[image_id] for image_id in {image.id, *(index.images if index else ())}
        )
        row = _to_summary(
            image,
            matching_names,
            created_ns,
            container_count if count_containers else _NOT_COMPUTED,
            shared_bytes if shared_size else _NOT_COMPUTED,
            version,
        )
        if image.parent:
            row = replace(row, ParentId=find_parent_id(env, image))
        if version >= DESCRIPTOR_SINCE:
            row = replace(row, Descriptor=(index or image).descriptor or UNSET)
        if manifests:
            row = replace(row, Manifests=summarize_manifests(env, image, index))
        rows.append((created_ns, row))
    rows.sort(key=lambda row: (-row[0], row[1].Id))
    return [row for _, row in rows]


def _parse_time_filters(env: ImagesEnv, filters: FilterValues) -> tuple[float, float]:
    """Return the exclusive bounds of the creation time, from `since`, `before` and `until`."""
    before = min(_resolve_creation_times(env, filters, "before"), default=math.inf)
    since = max(_resolve_creation_times(env, filters, "since"), default=-math.inf)
    now_ns = env.clock.now_ns()
    return since, min([before, *(parse_until(text, now_ns) for text in filters.get("until", ()))])


def get_cached_image_list(env: ImagesEnv, version: tuple[int, int]) -> bytes:
    """Return the unfiltered list as encoded JSON, cached until an image or container changes."""
    count_containers = version >= CONTAINER_COUNT_SINCE
    key = (
        "listing",
        version < _NONE_TAGS_REMOVED_IN,
        version < _VIRTUAL_SIZE_REMOVED_IN,
        version >= DESCRIPTOR_SINCE,
        count_containers,
    )
    image_refs = env.container_image_refs()
    cached_refs, content = env.store.view_cache.get(key, (None, b""))
    if cached_refs is not image_refs:
        images = list_images(env, {}, count_containers=count_containers, version=version)
        content = msgspec.json.encode(images) + b"\n"
        env.store.view_cache[key] = (image_refs, content)
    return bytes(content)


def _to_summary(
    image: ImageRecord,
    names: list[Reference],
    created_ns: int,
    container_count: int,
    shared_size: int,
    version: tuple[int, int],
) -> ImageSummary:
    tags = [name.familiar for name in names if name.tag and not name.digest]
    digests = [name.familiar for name in names if name.digest]
    if version < _NONE_TAGS_REMOVED_IN and not names:
        tags, digests = ["<none>:<none>"], ["<none>@<none>"]
    return ImageSummary(
        Containers=container_count,
        Created=created_ns // SECOND_NS,
        Id=image.id,
        Labels=image.config.Labels,
        RepoDigests=digests,
        RepoTags=tags,
        SharedSize=shared_size,
        Size=image.size,
        VirtualSize=image.size if version < _VIRTUAL_SIZE_REMOVED_IN else UNSET,
    )


def _resolve_creation_times(env: ImagesEnv, filters: FilterValues, key: str) -> list[int]:
    return [parse_created_ns(env.store.resolve(ref).created) for ref in filters.get(key, ())]


def _compute_shared_layer_sizes(env: ImagesEnv) -> dict[str, int]:
    """Return the sizes of the layers that several images share, by chain id."""
    counts = Counter(chain for image in env.store.all() for chain in image.chain_ids)
    return {chain: env.store.get_layer_size(chain) for chain, count in counts.items() if count > 1}
