"""Sum the disk usage of layers."""

from __future__ import annotations

from engine.images.env import ImagesEnv


def sum_layer_sizes(env: ImagesEnv) -> tuple[int, int]:
    """Return the total bytes of all layers, and the bytes of the layers that containers use."""
    used_image_ids = {ref.image_id for ref in env.container_image_refs()}
    used_chain_ids = {
        chain
        for image in env.store.all()
        if image.id in used_image_ids
        for chain in image.chain_ids
    }
    sizes = {layer.chain_id: layer.size for layer in env.store.layer_records()}
    return sum(sizes.values()), sum(
        size for chain, size in sizes.items() if chain in used_chain_ids
    )
