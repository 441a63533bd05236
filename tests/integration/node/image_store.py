"""An image store on real adapters in a private directory, without a daemon."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from engine.events.bus import EventBus
from engine.images.adapters.blobs import FileBlobStore
from engine.images.adapters.overlayfs import OverlaySnapshotter
from engine.images.env import ContainerImageRef, ImagesEnv
from engine.images.store import ImageStore
from engine.images.transfers import Transfers, get_upload_limit
from engine.routes.images import stream_load
from engine.settings import LiveSettings, Settings
from skep.api.access.unrestricted import UNRESTRICTED
from skep.process.clock import SystemClock
from skep.registry.client import HttpRegistry
from skep.registry.core.manifest import OciPlatform
from tests.fakes.records import FakeRecords


@dataclass
class ImageStoreHarness:
    """The environment of the image operations. `uses` simulates containers that use images."""

    root: Path
    records: FakeRecords = field(default_factory=FakeRecords)
    uses: list[ContainerImageRef] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.snapshotter = OverlaySnapshotter(self.root)
        self.blobs = FileBlobStore(self.root)
        settings = LiveSettings(Settings(data_root=self.root))
        clock = SystemClock()
        self.events = EventBus(clock)
        self.env = ImagesEnv(
            settings=settings,
            store=ImageStore(self.records),
            blobs=self.blobs,
            snapshotter=self.snapshotter,
            events=self.events,
            clock=clock,
            container_image_refs=lambda: self.uses,
            registry=HttpRegistry(settings),
            transfers=Transfers(settings),
            uploads=Transfers(settings, get_upload_limit),
            platform=OciPlatform(os="linux", architecture="amd64"),
            access=UNRESTRICTED,
        )

    async def load(self, archive: bytes, step: int = 65536) -> list[dict[str, Any]]:
        """Load an archive as the route does; return the lines."""
        lines = await stream_load(self.env, stream_chunks(archive, step), (), quiet=True)
        return decode_lines(b"".join([line async for line in lines]))

    def actions(self) -> list[str]:
        """Return the events so far."""
        return [message.Action for message in self.events.history(None, None, UNRESTRICTED)]

    def on_disk(self) -> dict[str, list[str]]:
        """List the blobs, layers and temporary files on disk."""
        layers = self.root / "layers"
        return {
            "blobs": _names(self.root / "images" / "blobs" / "sha256"),
            "incoming": _names(self.root / "images" / "incoming"),
            "partial": _names(self.root / "images" / "partial"),
            "layers": [name for name in _names(layers) if name not in {"l", "empty"}],
            "links": _names(layers / "l"),
        }


EMPTY_STORE: dict[str, list[str]] = {
    "blobs": [], "incoming": [], "partial": [], "layers": [], "links": [],
}  # fmt: skip


def _names(directory: Path) -> list[str]:
    return sorted(entry.name for entry in directory.iterdir())


async def stream_chunks(content: bytes, step: int = 65536) -> AsyncIterator[bytes]:
    """Yield the content as an upload would."""
    for offset in range(0, len(content), step):
        yield content[offset : offset + step]
        await asyncio.sleep(0)


def decode_lines(lines: bytes) -> list[dict[str, Any]]:
    """Decode JSON lines."""
    return [msgspec.json.decode(line) for line in lines.splitlines()]
