"""The types behind `skep image ls` and `skep image prune`. Not in Docker's API.

An *automatic* image came to a node for the swarm, and no user has stored it there. Only such
images are ever removed.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from msgspec import Meta, Struct, field

MAX_QUERIED_IMAGES: Final = 100


class StoredName(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A name of an image on a node.

    Namespace:   the access scope's namespace that contains the name; "" for the shared one.
    Repository:  normalized, such as `docker.io/library/web`.
    Tag:         "" for a digest from a registry.
    Digest:      the digest by which a service pins this name.
    """

    Namespace: str = ""
    Repository: str
    Tag: str = ""
    Digest: str


class StoredImage(Struct, frozen=True, kw_only=True):
    """An image on one node.

    Digests:     all digests that select the image, including its ID.
    Size:        the size of its unpacked layers, in bytes.
    Containers:  the number of containers that use it.
    """

    ID: str
    Digests: tuple[str, ...] = ()
    Names: tuple[StoredName, ...] = ()
    Size: int = 0
    IsAutomatic: bool = False
    Containers: int = 0

    def is_in_registry(self, repository: str) -> bool:
        """Return whether the node has pulled the image from a repository, or pushed it there."""
        return any(name.Repository == repository and not name.Tag for name in self.Names)


class ImageNeed(StrEnum):
    """The leader's verdict on one node's copy of an image."""

    NONE = "none"
    SPARE = "spare"
    """Needed, but a registry or enough other nodes have it: it may go if space is low."""
    REQUIRED = "required"
    LEASED = "leased"
    """No spec names it yet, but a client has just been given its digest."""


class NeedQuery(Struct, frozen=True, kw_only=True):
    """A node's request for an `ImageNeed` for each image.

    Removes:  the verdicts after which the node removes an image; empty for a dry run.
    """

    Images: Annotated[list[StoredImage], Meta(max_length=MAX_QUERIED_IMAGES)]
    Removes: frozenset[ImageNeed] = frozenset()


class ClusterImage(Struct, kw_only=True):
    """An image in one repository, on all nodes that have it.

    Name:        the repository with the first of `Tags`; "" if the image has no name.
    Source:      `registry` if a node has it from a registry, or else `local`.
    Size:        the size of its unpacked layers in bytes, on the node where it is largest.
    UserNodes:   the nodes on which a user has stored it, and from which it is never removed.
    Services:    the services that run it.
    Rollbacks:   the other services, whose earlier revisions need it.
    Containers:  the number of containers that use it, including stopped ones.
    """

    Name: str = ""
    Repository: str
    Tags: list[str] = field(default_factory=list)
    Namespace: str = ""
    Digest: str
    Source: str = "local"
    Size: int = 0
    Nodes: list[str] = field(default_factory=list)
    UserNodes: list[str] = field(default_factory=list)
    Services: list[str] = field(default_factory=list)
    Rollbacks: list[str] = field(default_factory=list)
    Containers: int = 0

    @property
    def is_needed(self) -> bool:
        """Whether a service, a rollback or a container needs the image."""
        return bool(self.Services or self.Rollbacks or self.Containers)


class NodeFailure(Struct, frozen=True, kw_only=True):
    """A node that has not answered, and the reason."""

    Node: str
    Error: str


class ClusterImageList(Struct, frozen=True, kw_only=True):
    """The images of the nodes that have answered."""

    Images: list[ClusterImage]
    Failures: list[NodeFailure]


class RemovedImage(Struct, frozen=True, kw_only=True):
    """An image that a node has removed.

    IsTagOnly:  the image is a user's, and has only lost the tag by which the swarm kept it.
    """

    Name: str
    ID: str
    SpaceReclaimed: int = 0
    IsTagOnly: bool = False


class NodePruneReport(Struct, frozen=True, kw_only=True):
    """The result of a prune on one node. With an `Error`, the node may have more unneeded images.

    SpaceReclaimed:  the size in bytes of the deleted layers, both compressed and unpacked.
    """

    Node: str = ""
    Images: list[RemovedImage] = field(default_factory=list)
    SpaceReclaimed: int = 0
    Error: str = ""
