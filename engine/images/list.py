"""List images."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from api.references import Reference, parse_normalized
from api.types.images import ImageSummary
from engine.core.images.image_filters import (
    ImageFacts,
    check_keys,
    matches_labels,
    matches_reference,
    read_until,
    wants_dangling,
)
from engine.images.env import ImagesEnv
from engine.images.inspect import parent_of
from engine.images.manifests import summaries
from engine.images.record import ImageRecord

COUNTS_CONTAINERS_SINCE = (1, 51)
_NONE_BEFORE = (1, 43)
_VIRTUAL_BEFORE = (1, 44)
_SECOND_NS = 1_000_000_000

Wanted = Mapping[str, Collection[str]]


def list_images(
    env: ImagesEnv,
    wanted: Wanted,
    *,
    shared_size: bool = False,
    manifests: bool = False,
    counts_containers: bool = True,
    version: tuple[int, int],
) -> list[ImageSummary]:
    """Return the images that the filters select, the newest first; read from memory.

    Images that only indexes name are not among them: an index is shown as the image that this
    machine runs of it.

    Errors:  InvalidArgument (filter), NoSuchImage (before, since).
    """
    check_keys(wanted)
    dangling = wants_dangling(wanted)
    before = min(_moments(env, wanted, "before"), default=None)
    since = max(_moments(env, wanted, "since"), default=None)
    until_ns = read_until(wanted, env.clock.now_ns())
    counts = Counter(use.image_id for use in env.uses())
    shared = _shared(env) if shared_size else None
    rows: list[tuple[int, ImageSummary]] = []
    for image in env.store.all():
        facts = ImageFacts(image.created, image.config.Labels or {})
        created = facts.created_ns
        if any(limit is not None and created >= limit for limit in (before, until_ns)):
            continue
        if (since is not None and created <= since) or not matches_labels(facts, wanted):
            continue
        references = env.store.references(image.id)
        if not references and env.store.indexes.listing(image.id):
            continue
        names = [parse_normalized(reference) for reference in references]
        kept = [name for name in names if matches_reference(name, wanted.get("reference", ()))]
        if wanted.get("reference") and not kept:
            continue
        if (dangling and any(name.tag for name in names)) or (dangling is False and not names):
            continue
        size = -1 if shared is None else sum(shared.get(chain, 0) for chain in image.chain_ids)
        index = next(filter(None, map(env.store.indexes.of, references)), None)
        containers = sum(
            counts[image_id] for image_id in {image.id, *(index.images if index else ())}
        )
        row = _row(image, kept, created, containers if counts_containers else -1, size, version)
        if image.parent:
            row = replace(row, ParentId=parent_of(env, image))
        if manifests:
            row = replace(row, Manifests=summaries(env, image, index))
        rows.append((created, row))
    rows.sort(key=lambda row: (-row[0], row[1].Id))
    return [row for _, row in rows]


def cached_image_list(env: ImagesEnv, version: tuple[int, int]) -> bytes:
    """Return the list without filters as a line of JSON, cached until something changes."""
    counts = version >= COUNTS_CONTAINERS_SINCE
    key = ("listing", version < _NONE_BEFORE, version < _VIRTUAL_BEFORE, counts)
    uses = env.uses()
    made_for, content = env.store.derived.get(key, (None, b""))
    if made_for is not uses:
        content = (
            msgspec.json.encode(list_images(env, {}, counts_containers=counts, version=version))
            + b"\n"
        )
        env.store.derived[key] = (uses, content)
    return bytes(content)


def _row(
    image: ImageRecord,
    names: list[Reference],
    created_ns: int,
    containers: int,
    shared_size: int,
    version: tuple[int, int],
) -> ImageSummary:
    tags = [name.familiar for name in names if name.tag and not name.digest]
    digests = [name.familiar for name in names if name.digest]
    if version < _NONE_BEFORE and not names:
        tags, digests = ["<none>:<none>"], ["<none>@<none>"]
    return ImageSummary(
        Containers=containers,
        Created=created_ns // _SECOND_NS,
        Id=image.id,
        Labels=image.config.Labels,
        RepoDigests=digests,
        RepoTags=tags,
        SharedSize=shared_size,
        Size=image.size,
        VirtualSize=image.size if version < _VIRTUAL_BEFORE else UNSET,
    )


def _moments(env: ImagesEnv, wanted: Wanted, key: str) -> list[int]:
    return [
        ImageFacts(env.store.resolve(ref).created, {}).created_ns for ref in wanted.get(key, ())
    ]


def _shared(env: ImagesEnv) -> dict[str, int]:
    """Return the sizes of the layers that several images share, by chain id."""
    counts = Counter(chain for image in env.store.all() for chain in image.chain_ids)
    return {chain: _size(env, chain) for chain in _several(counts)}


def _several(counts: Counter[str]) -> Iterable[str]:
    return (chain for chain, count in counts.items() if count > 1)


def _size(env: ImagesEnv, chain: str) -> int:
    layer = env.store.layer(chain)
    return layer.size if layer else 0
