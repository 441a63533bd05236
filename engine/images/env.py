"""The dependencies of image operations."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from engine.events.bus import EventBus
from engine.images.store import ImageStore
from engine.images.transfers import Transfers
from engine.ports.storage import BlobStore, Snapshotter
from engine.settings import LiveSettings
from process.clock import Clock
from registry.core.manifest import OciPlatform
from registry.port import Registry


@dataclass(frozen=True, slots=True)
class ContainerImageRef:
    """The image that a container uses."""

    container_id: str
    image_id: str
    running: bool


@dataclass(frozen=True, slots=True)
class ImagesEnv:
    """The dependencies of image operations.

    `container_image_refs` returns the image of each container. It returns the same object until
    a container changes, so callers can cache by identity. `transfers` runs downloads, `uploads`
    runs pushes. `platform` is the host's platform, in OCI spelling (amd64).
    """

    settings: LiveSettings
    store: ImageStore
    blobs: BlobStore
    snapshotter: Snapshotter
    events: EventBus
    clock: Clock
    container_image_refs: Callable[[], Sequence[ContainerImageRef]]
    registry: Registry
    transfers: Transfers
    uploads: Transfers
    platform: OciPlatform
