"""Build caches that registries hold, in the envelope of BuildKit's.

An image carries one in its configuration, beside the layers that it speaks of ("inline"); others
are manifests of their own, with a configuration of BuildKit's type. What a step is found by is
Skep's own: BuildKit's keys are digests of its inner graph, which no documentation describes. So
BuildKit passes over these records, and Skep over BuildKit's.
Source:  BuildKit's description of the distributable build cache, version 0.
"""

from __future__ import annotations

import base64

import msgspec
from msgspec import Struct, field

from api.errors import InvalidArgument

CACHE_CONFIG = "application/vnd.buildkit.cacheconfig.v0"
MAX_CACHE_BYTES = 32 << 20

_INLINE = "moby.buildkit.cache.v0"


class SharedStep(Struct, frozen=True, kw_only=True):
    """A step's layer as the build cache knows it: see `StepRecord`. `diff_id` is of its content."""

    id: str
    name: str = ""
    keys: list[str] = field(default_factory=list)
    below: list[str] = field(default_factory=list)
    sources: list[list[str]] = field(default_factory=list)
    created_ns: int = 0
    diff_id: str = ""


class LayerUse(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """Which of the layers a record means."""

    layer: int


class CacheRecord(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """What BuildKit finds a result by, and ours beside it."""

    digest: str
    layers: list[LayerUse] = field(default_factory=list)
    skep: SharedStep | None = None


class CacheLayer(Struct, frozen=True, kw_only=True):
    """A blob, and the number of the layer below it, -1 for none."""

    blob: str
    parent: int = -1


class CacheConfig(Struct, frozen=True, kw_only=True):
    """A whole cache."""

    layers: list[CacheLayer] = field(default_factory=list)
    records: list[CacheRecord] = field(default_factory=list)


def make_cache(steps: list[tuple[SharedStep, int]], blobs: list[str]) -> CacheConfig:
    """Return a cache of steps, each with the number of its layer's blob."""
    return CacheConfig(
        layers=[CacheLayer(blob=blob, parent=number - 1) for number, blob in enumerate(blobs)],
        records=[
            CacheRecord(digest=step.keys[0], layers=[LayerUse(layer=number)], skep=step)
            for step, number in steps
            if step.keys
        ],
    )


def read_cache(document: bytes) -> dict[str, tuple[SharedStep, int]]:
    """Return a cache's steps by their exact keys, with the numbers of their layers.

    Errors:  InvalidArgument.
    """
    try:
        found = msgspec.json.decode(document, type=CacheConfig)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed build cache: {error}") from error
    return {
        each.skep.keys[0]: (each.skep, each.layers[0].layer)
        for each in found.records
        if each.skep is not None and each.skep.keys and each.layers
    }


def with_inline(config: bytes, cache: CacheConfig) -> bytes:
    """Return an image's configuration with a cache in it."""
    document = msgspec.json.decode(config, type=dict[str, msgspec.Raw])
    text = base64.b64encode(msgspec.json.encode(cache)).decode()
    document[_INLINE] = msgspec.Raw(msgspec.json.encode(text))
    return msgspec.json.encode(document, order="sorted")


def inline_of(config: bytes) -> bytes | None:
    """Return the cache in an image's configuration, None without one. Errors: InvalidArgument."""
    try:
        found = msgspec.json.decode(config, type=dict[str, msgspec.Raw]).get(_INLINE)
        return None if found is None else msgspec.json.decode(found, type=bytes)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed build cache in an image: {error}") from error
