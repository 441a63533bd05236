"""The environment of operations on images."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from engine.core.images.manifest import OciPlatform
from engine.events.bus import EventBus
from engine.images.store import ImageStore
from engine.images.transfers import Transfers
from engine.ports.registry import Registry
from engine.ports.storage import BlobStore, Snapshotter
from engine.settings import LiveSettings
from process.clock import Clock


@dataclass(frozen=True, slots=True)
class ImageUse:
    """A container that uses an image."""

    container_id: str
    image_id: str
    running: bool


@dataclass(frozen=True, slots=True)
class ImagesEnv:
    """The dependencies of image operations.

    `uses` returns the containers' uses of images, as the same object while nothing has changed.
    `platform` is the host's, in OCI spelling (amd64).
    """

    settings: LiveSettings
    store: ImageStore
    blobs: BlobStore
    snapshotter: Snapshotter
    events: EventBus
    clock: Clock
    uses: Callable[[], Sequence[ImageUse]]
    registry: Registry
    transfers: Transfers
    uploads: Transfers
    platform: OciPlatform
