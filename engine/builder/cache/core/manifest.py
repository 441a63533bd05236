"""The format of exported caches: BuildKit's cache config, with Skep's own records.

An inline cache is stored in an image's config and refers to that image's layers. Other caches are
manifests whose config has BuildKit's media type. The keys are Skep's own, because BuildKit's are
undocumented digests of its internal graph. BuildKit and Skep therefore ignore each other's records.

Source:  BuildKit's description of the distributable build cache, version 0.
"""

from __future__ import annotations

import base64

import msgspec
from msgspec import Struct, field

from skep.api.errors import InvalidArgument

CACHE_CONFIG = "application/vnd.buildkit.cacheconfig.v0"
MAX_CACHE_BYTES = 32 << 20

_INLINE_FIELD = "moby.buildkit.cache.v0"


class ExportedStep(Struct, frozen=True, kw_only=True):
    """The exported form of a `StepRecord`.

    `keys` are its cache keys. The first key covers all of the step's inputs, whereas a fallback key
    ignores the results of other steps. `parents` are the step's parent layers, and
    `sources` are the layer chains of the other steps that it read. `diff_id` is the digest of the
    layer's content.
    """

    id: str
    name: str = ""
    keys: list[str] = field(default_factory=list)
    parents: list[str] = field(default_factory=list, name="below")
    sources: list[list[str]] = field(default_factory=list)
    created_ns: int = 0
    diff_id: str = ""


class LayerRef(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A reference to a layer, by its index in the cache config."""

    layer: int


class CacheRecord(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A record in BuildKit's format, with Skep's data in an extra field."""

    digest: str
    layers: list[LayerRef] = field(default_factory=list)
    skep: ExportedStep | None = None


class CacheLayer(Struct, frozen=True, kw_only=True):
    """A layer's blob, and the index of its parent layer, -1 for none."""

    blob: str
    parent: int = -1


class CacheConfig(Struct, frozen=True, kw_only=True):
    """The config document of an exported cache."""

    layers: list[CacheLayer] = field(default_factory=list)
    records: list[CacheRecord] = field(default_factory=list)


def create_cache_config(steps: list[tuple[ExportedStep, int]], blobs: list[str]) -> CacheConfig:
    """Create a cache config. Each step is paired with the index of its layer in `blobs`."""
    return CacheConfig(
        layers=[CacheLayer(blob=blob, parent=index - 1) for index, blob in enumerate(blobs)],
        records=[
            CacheRecord(digest=step.keys[0], layers=[LayerRef(layer=index)], skep=step)
            for step, index in steps
            if step.keys
        ],
    )


def parse_cache_config(document: bytes) -> dict[str, tuple[ExportedStep, int]]:
    """Parse a cache config into a map from each step's first key to the step and its layer index.

    Errors:  InvalidArgument.
    """
    try:
        config = msgspec.json.decode(document, type=CacheConfig)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed build cache: {error}") from error
    return {
        record.skep.keys[0]: (record.skep, record.layers[0].layer)
        for record in config.records
        if record.skep is not None and record.skep.keys and record.layers
    }


def add_inline_cache(config: bytes, cache: CacheConfig) -> bytes:
    """Return an image config with an inline cache added."""
    document = msgspec.json.decode(config, type=dict[str, msgspec.Raw])
    text = base64.b64encode(msgspec.json.encode(cache)).decode()
    document[_INLINE_FIELD] = msgspec.Raw(msgspec.json.encode(text))
    return msgspec.json.encode(document, order="sorted")


def get_inline_cache(config: bytes) -> bytes | None:
    """Return an image config's inline cache, or None if it has none. Errors: InvalidArgument."""
    try:
        encoded = msgspec.json.decode(config, type=dict[str, msgspec.Raw]).get(_INLINE_FIELD)
        return None if encoded is None else msgspec.json.decode(encoded, type=bytes)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed build cache in an image: {error}") from error
