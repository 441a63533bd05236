"""Local images: images that services need, and that are in no registry."""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject, derive_id
from skep.api.references import parse_normalized
from skep.api.types.cluster.assignments import Confinement


def local_image_id(repository: str, digest: str, namespace: str) -> str:
    """Return the id of a local image."""
    return derive_id(f"{namespace} {repository}@{digest}")


class LocalTag(Struct, frozen=True, gc=False):
    """A user's tag of a local image on a node, and when it was set, by that node's clock."""

    name: str
    node_id: str
    tagged_ns: int


class LocalImage(StoredObject, frozen=True, kw_only=True):
    """A needed local image, and its copies. Each access scope's namespace has its own object.

    owner, confinement:  the access rights of one of the services that need the image.
    is_image_id:     the digest is an image ID, which no registry can resolve.
    platforms:       all platforms that nodes have had.
    keeper_ids:      the nodes that are ordered to keep the image, or to fetch it.
    holder_ids:      a few of the nodes that have it, including nodes that are down.
    holder_names:    their names. If no node has the image, the names of its last holders.
    short_since_ns:  since when there are too few copies; 0 if there are enough.
    problem:         why no copy is being made; "" while one is.
    is_stalled:      no node can receive a copy, or none can send one.
    """

    repository: str = ""
    digest: str = ""
    namespace: str = ""
    owner: str = ""
    confinement: Confinement = Confinement.NONE
    is_image_id: bool = False
    platforms: list[str] = field(default_factory=list)
    tags: list[LocalTag] = field(default_factory=list)
    keeper_ids: list[str] = field(default_factory=list)
    holder_ids: list[str] = field(default_factory=list)
    holder_names: list[str] = field(default_factory=list)
    short_since_ns: int = 0
    problem: str = ""
    is_stalled: bool = False

    @property
    def display_name(self) -> str:
        """The familiar repository and the first digits of the digest."""
        name = parse_normalized(self.repository).familiar_name
        return f"{name}@{self.digest.partition(':')[2][:12]}"
