"""Choose one compression for all layers of an image in an archive.

Readers of manifest.json such as crane and syft inspect the first layer, and assume that all layers
are plain tar, or all gzip. The store keeps each layer as it arrived, so an image may have both, or
zstd.
"""

from __future__ import annotations

from collections.abc import Iterable

from engine.core.images.digest import is_canonical
from engine.images.env import ImagesEnv
from engine.images.register import LayerBlob
from engine.images.upload import detect_layer_compression


def layers_to_decompress(env: ImagesEnv, layers: Iterable[LayerBlob]) -> dict[str, str]:
    """Return the diff ids of an image's compressed layers by digest; none if all are gzip."""
    kinds = {layer: detect_layer_compression(env, layer.digest) for layer in layers}
    if set(kinds.values()) == {"gzip"}:
        return {}
    return {
        layer.digest: layer.diff_id
        for layer, kind in kinds.items()
        if kind or has_legacy_compression(env, layer)
    }


def has_legacy_compression(env: ImagesEnv, layer: LayerBlob) -> bool:
    """Return whether a layer is bzip2 or xz: `docker load` accepts these, but OCI does not."""
    is_compressed = is_canonical(layer.digest) and layer.digest != layer.diff_id
    return is_compressed and not detect_layer_compression(env, layer.digest)
