"""Sum the disk usage of layers."""

from __future__ import annotations

from engine.images.env import ImagesEnv


def layer_sizes(env: ImagesEnv) -> tuple[int, int]:
    """Return the size in bytes of all layers, and of the layers that containers use."""
    in_use = {use.image_id for use in env.container_image_refs()}
    chains = {chain for image in env.store.all() if image.id in in_use for chain in image.chain_ids}
    sizes = {layer.chain_id: layer.size for layer in env.store.layer_records()}
    return sum(sizes.values()), sum(size for chain, size in sizes.items() if chain in chains)
