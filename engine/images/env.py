"""The dependencies of image operations."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from msgspec import Struct

from engine.events.bus import EventBus
from engine.images.access.limits import ImageAccess
from engine.images.ports import BlobStore, Snapshotter
from engine.images.store import ImageStore
from engine.images.transfers import Transfers
from engine.settings import LiveSettings
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.references import Reference
from skep.process.clock import Clock
from skep.registry.core.manifest import OciPlatform
from skep.registry.port import Registry


class ContainerImageRef(Struct, frozen=True):
    """The image that a container uses."""

    container_id: str
    image_id: str
    running: bool
    stack: str = ""


@dataclass(frozen=True, slots=True)
class ImagesEnv:
    """The dependencies of image operations.

    `container_image_refs` returns the image of each container. It returns the same object until
    a container changes, so callers can cache by identity. `transfers` schedules layer downloads,
    and `uploads` schedules layer uploads. `platform` is the host's OCI platform, such as
    linux/amd64. `access` holds the restrictions of a user or task; if there are any, `store` is a
    filtered view (see access/views.py). `is_automatic` is true if the swarm acts instead of a user,
    so that the node may later remove the new images.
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
    access: ImageAccess | Unrestricted
    is_automatic: bool = False

    @property
    def event_owner(self) -> str:
        """The stack to which image events are attributed, or "" if there is none."""
        return "" if self.access is UNRESTRICTED else self.access.stack

    @property
    def namespace(self) -> str:
        """The access control namespace in which new images are stored; "" for the shared one."""
        if self.access is UNRESTRICTED or self.store is self.store.unfiltered:
            return ""
        return self.access.default_namespace

    def check_names(self, references: Iterable[Reference]) -> None:
        """Check that the user may tag an image with these names. Errors: PermissionDenied."""
        if self.access is not UNRESTRICTED:
            for reference in references:
                self.access.check_name(reference)

    async def check_registry(self, domain: str) -> None:
        """Check that the user may send requests to a registry. Errors: PermissionDenied."""
        if self.access is not UNRESTRICTED:
            await self.access.check_registry(domain, self.settings.current.insecure_registries)
