"""The protocol between peers: one request and one response on each TLS connection.

A message is MessagePack after a 4-byte length. The bytes of a blob follow its response.
"""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from msgspec import DecodeError, Struct, msgpack

from skep.api.types.cluster_images import ImageGrant
from skep.registry.core.manifest import Descriptor

T = TypeVar("T")

_LENGTH_BYTES: Final = 4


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


async def write_message(writer: asyncio.StreamWriter, message: PeerRequest | PeerResponse) -> None:
    """Send a message. Errors: OSError."""
    body = msgpack.encode(message)
    writer.write(len(body).to_bytes(_LENGTH_BYTES) + body)
    await writer.drain()


async def read_message(reader: asyncio.StreamReader, message_type: type[T], max_bytes: int) -> T:
    """Receive a message. Errors: OSError, EOFError; ValueError if it is malformed or too large."""
    length = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
    if length > max_bytes:
        raise ValueError(f"a message of {length} bytes is too large")
    try:
        return msgpack.decode(await reader.readexactly(length), type=message_type)
    except DecodeError as error:
        raise ValueError(str(error)) from error
