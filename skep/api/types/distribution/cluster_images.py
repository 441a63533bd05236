"""The messages by which nodes share images. Not in Docker's API.

A *local image* is in no registry: it was built, loaded, imported or committed on a node. Services
pin it by its image ID, or by the digest of its index if it has several platforms.
"""

from __future__ import annotations

import hmac
from typing import Annotated, Final

from msgspec import Meta, Struct, field, msgpack

from skep.api.references import Reference, parse_normalized
from skep.api.types.cluster.assignments import Confinement

MAX_REPORTED_IMAGES: Final = 2000
"""The maximum number of image names that a node reports."""

MAX_PLATFORMS: Final = 32
MAX_COPY_ERROR_LENGTH: Final = 1000

_RETENTION_TAG_PREFIX: Final = "skep-"
_RETENTION_TAG_DIGITS: Final = 12

_Text = Annotated[str, Meta(max_length=255)]


class ReportedImage(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One name of an image on a node: a tag of a local image, or a digest from a registry.

    Repository:  normalized, such as `docker.io/library/web`.
    Tag:         "" for a digest from a registry.
    Digest:      the digest by which a service pins this name.
    Alias:       the digest of a local image's manifest or index, if that differs from `Digest`.
    Namespace:   the access scope's namespace that contains the name; "" for the shared one.
    IsPrivate:   scopes other than the image's owners cannot use it.
    Platforms:   the stored platforms, such as `linux/arm/v7`.
    TaggedNs:    when a local image was last tagged, by the node's clock.
    """

    Repository: Annotated[str, Meta(max_length=1024)]
    Tag: _Text = ""
    Digest: _Text
    Alias: _Text = ""
    Namespace: _Text = ""
    IsPrivate: bool = False
    Platforms: Annotated[tuple[_Text, ...], Meta(max_length=MAX_PLATFORMS)] = ()
    TaggedNs: int = 0

    @property
    def is_local(self) -> bool:
        """Whether the image is in no registry, as far as the node knows."""
        return bool(self.Tag)


class PeerEndpoint(Struct, frozen=True, kw_only=True):
    """A node's server for its peers.

    Fingerprint:  the SHA-256 hash of the server's certificate.
    TicketKey:    the key with which the leader signs tickets for this server.
    """

    Port: Annotated[int, Meta(ge=1, le=65535)]
    Fingerprint: Annotated[bytes, Meta(max_length=32)]
    TicketKey: Annotated[bytes, Meta(max_length=32)]


class ImageReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A change of a node's images. A session's first report is complete, and replaces all others.

    Endpoint:  None if the node does not serve its peers.
    """

    SessionID: str
    IsComplete: bool = False
    Added: list[ReportedImage] = field(default_factory=list)
    Removed: list[ReportedImage] = field(default_factory=list)
    Endpoint: PeerEndpoint | None = None


class ImageQuery(Struct, frozen=True, kw_only=True):
    """A request for the local image that a tag or digest names.

    Namespaces:  the user's own namespaces; None for an administrator.
    """

    Reference: str
    Namespaces: list[str] | None


class ImageGrant(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An image that a node may fetch, with the access rights of the service that needs it."""

    Repository: str
    Digest: str
    Owner: str = ""
    Confinement: Confinement = Confinement.NONE

    @property
    def reference(self) -> Reference:
        """`REPOSITORY@DIGEST`. Errors: InvalidReference."""
        return parse_normalized(f"{self.Repository}@{self.Digest}")


class SourceQuery(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A request for a peer from which to fetch one part of an image.

    Blob:     a layer's digest; "" for the manifests and the configuration.
    Skipped:  the ids of the nodes that have failed to deliver this part.
    """

    Grant: ImageGrant
    Platform: _Text
    Blob: _Text = ""
    Skipped: list[str] = field(default_factory=list)


class ImagePeer(Struct, frozen=True, kw_only=True):
    """A node that serves an image, and the ticket that it demands."""

    NodeID: str
    Name: str
    Host: str
    Port: int
    Fingerprint: bytes
    Ticket: bytes


class SourceReply(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The peer to ask; None if there is none left, so that only the registry remains.

    Problem:    for a local image without a peer, why its nodes cannot serve it.
    IsImageID:  the digest is a local image's ID, so there is no point in asking a registry.
    """

    Peer: ImagePeer | None = None
    IsLocal: bool = False
    Problem: str = ""
    IsImageID: bool = False


class KeepOrder(Struct, frozen=True, kw_only=True):
    """A local image that a node must keep, and the platforms that it must have."""

    Grant: ImageGrant
    Platforms: tuple[str, ...] = ()


class KeepOrders(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All of a node's orders, which replace its earlier ones.

    Release:  the node's retention tags of images that nothing needs.
    """

    Keep: list[KeepOrder] = field(default_factory=list)
    Release: list[ReportedImage] = field(default_factory=list)


class FailedCopy(Struct, frozen=True, kw_only=True):
    """A node's report that it could not fetch an image that it must keep."""

    Grant: ImageGrant
    Error: Annotated[str, Meta(max_length=MAX_COPY_ERROR_LENGTH)]


def sign_ticket(key: bytes, node_id: str, grant: ImageGrant) -> bytes:
    """Return the ticket that lets a node fetch an image from the peer that owns `key`."""
    fields = [node_id, grant.Repository, grant.Digest, grant.Owner, grant.Confinement]
    return hmac.digest(key, msgpack.encode(fields), "sha256")


def get_retention_tag(digest: str) -> str:
    """Return the tag that keeps a pinned local image on a node after its own tag has moved."""
    return _RETENTION_TAG_PREFIX + digest.partition(":")[2][:_RETENTION_TAG_DIGITS]


def is_retention_tag(tag: str) -> bool:
    """Return whether a tag has the form of a retention tag."""
    digits = tag.removeprefix(_RETENTION_TAG_PREFIX)
    return (
        digits != tag
        and len(digits) == _RETENTION_TAG_DIGITS
        and not digits.strip("0123456789abcdef")
    )
