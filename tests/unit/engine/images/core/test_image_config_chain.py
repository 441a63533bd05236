"""Chain ids, which name a stack of layers."""

from __future__ import annotations

from engine.images.core.image_config import chain_id, chain_ids

DIGEST = f"sha256:{'a' * 64}"


def test_chain_id_covers_all_lower_layers() -> None:
    """The base layer's chain id is its diff id (OCI image spec)."""
    base, top = DIGEST, f"sha256:{'b' * 64}"

    assert chain_ids([base, top]) == [base, chain_id(base, top)]
    assert chain_id(None, top) != chain_id(base, top)
