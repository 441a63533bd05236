"""Build layers from tar entries, and unpack them."""

from __future__ import annotations

import hashlib
import io
import tarfile
from hashlib import sha256
from pathlib import Path

from engine.core.id_maps import IdMaps
from engine.images.adapters.overlayfs import OverlaySnapshotter
from engine.images.core.image_config import chain_ids
from engine.images.ports import Layer


def entry(name: str, kind: bytes = tarfile.REGTYPE, **fields: object) -> tarfile.TarInfo:
    """Return a tar header."""
    header = tarfile.TarInfo(name)
    header.type = kind
    for key, value in fields.items():
        setattr(header, key, value)
    return header


def make_tar(*members: tarfile.TarInfo | tuple[tarfile.TarInfo, bytes], pax: bool = True) -> bytes:
    """Return a tar of the members, each a header or a header with its content."""
    out = io.BytesIO()
    tar_format = tarfile.PAX_FORMAT if pax else tarfile.GNU_FORMAT
    with tarfile.open(fileobj=out, mode="w", format=tar_format) as tar:
        for member in members:
            header, content = member if isinstance(member, tuple) else (member, b"")
            header.size = len(content)
            tar.addfile(header, io.BytesIO(content))
    return out.getvalue()


async def unpack(
    store: OverlaySnapshotter, root: Path, content: bytes, parent: str | None = None
) -> tuple[Path, Layer]:
    """Unpack a blob from a file named after its digest, as in the blob store."""
    blob = root / hashlib.sha256(content).hexdigest()
    blob.write_bytes(content)
    layer = await store.unpack(parent, blob)
    return store.layer_path(layer.chain_id), layer


class LayerStack:
    """A snapshotter, and containers on layers that it unpacked."""

    def __init__(self, root: Path, ids: IdMaps | None = None) -> None:
        self.root = root
        self.ids = ids
        self.store = OverlaySnapshotter(root, ids)
        self.chains: list[str] = []
        self.mounted: list[str] = []

    async def unpack(self, *layers: bytes) -> None:
        """Unpack layers (listed base first) from the top down; parents need not exist yet."""
        self.chains = chain_ids([f"sha256:{sha256(layer).hexdigest()}" for layer in layers])
        for parent, content in reversed([*zip([None, *self.chains], layers, strict=False)]):
            await unpack(self.store, self.root, content, parent)

    async def mount_container(self, name: str = "box") -> Path:
        """Return the mounted rootfs of a new container on all layers."""
        await self.store.prepare(name, self.chains)
        self.mounted.append(name)
        return await self.store.mount(name)

    def restart(self) -> None:
        """Reopen the store, as the next daemon would."""
        self.store.close()
        self.store = OverlaySnapshotter(self.root, self.ids)
