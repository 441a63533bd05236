"""The messages for images: one request and one response on each connection between peers.

The bytes of a blob follow its response.
"""

from __future__ import annotations

from msgspec import Struct

from skep.api.types.distribution.cluster_images import ImageGrant
from skep.registry.core.manifest import Descriptor


class PeerRequest(Struct, frozen=True, kw_only=True):
    """A request for a blob from `offset` to `end`, or else for the documents of an image."""

    grant: ImageGrant
    ticket: bytes
    platform: str
    blob: str = ""
    offset: int = 0
    end: int = 0


class ImageDocuments(Struct, frozen=True, kw_only=True):
    """The JSON documents of an image, for one platform.

    stored_layers:  the peer's blobs, if it has the manifest's layers in another compression.
    is_local:       the peer has the image from no registry.
    is_private:     the image is hidden from scopes.
    """

    index: bytes = b""
    manifest: bytes
    config: bytes
    stored_layers: list[Descriptor] | None = None
    is_local: bool = False
    is_private: bool = False


class PeerResponse(Struct, frozen=True, kw_only=True):
    """The reason for a refusal, or else the requested documents."""

    error: str = ""
    documents: ImageDocuments | None = None
