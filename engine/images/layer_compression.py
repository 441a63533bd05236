"""Choose one compression for all layers of an image in an archive.

Tools that read manifest.json, such as crane and syft, inspect only the first layer and assume that
all layers are uncompressed, or all are gzip. The store keeps each layer as it was received, so an
image may mix uncompressed, gzip and zstd layers.
"""

from __future__ import annotations

from collections.abc import Iterable

from engine.images.env import ImagesEnv
from engine.images.register import LayerBlob
from engine.images.upload import detect_layer_compression
from skep.registry.core.digest import is_canonical


def select_layers_to_decompress(env: ImagesEnv, layers: Iterable[LayerBlob]) -> dict[str, str]:
    """Map the digest of each compressed layer to its diff id; empty if all layers are gzip."""
    compressions = {layer: detect_layer_compression(env, layer.digest) for layer in layers}
    if set(compressions.values()) == {"gzip"}:
        return {}
    return {
        layer.digest: layer.diff_id
        for layer, compression in compressions.items()
        if compression or has_legacy_compression(env, layer)
    }


def has_legacy_compression(env: ImagesEnv, layer: LayerBlob) -> bool:
    """Return whether a layer is bzip2 or xz: `docker load` accepts these, but OCI does not."""
    is_compressed = is_canonical(layer.digest) and layer.digest != layer.diff_id
    return is_compressed and not detect_layer_compression(env, layer.digest)
