"""The framing of messages between peers: MessagePack after a 4-byte length."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from msgspec import DecodeError, Struct, msgpack

T = TypeVar("T")

_LENGTH_BYTES: Final = 4


async def write_message(writer: asyncio.StreamWriter, message: Struct) -> None:
    """Send a message. Errors: OSError."""
    body = msgpack.encode(message)
    await write_bytes(writer, len(body).to_bytes(_LENGTH_BYTES) + body)


async def write_bytes(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Send bytes, and wait while the buffer is full. Errors: OSError."""
    if writer.is_closing():  # uvloop would raise RuntimeError
        raise ConnectionResetError("the connection is closed")
    writer.write(data)
    await writer.drain()


async def read_message(reader: asyncio.StreamReader, message_type: type[T], max_bytes: int) -> T:
    """Receive a message. Errors: OSError, EOFError; ValueError if it is malformed or too large."""
    return decode_message(await read_frame(reader, max_bytes), message_type)


async def read_frame(reader: asyncio.StreamReader, max_bytes: int) -> bytes:
    """Receive a message undecoded. Errors: OSError, EOFError; ValueError if it is too large."""
    length = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
    if length > max_bytes:
        raise ValueError(f"a message of {length} bytes is too large")
    return await reader.readexactly(length)


def decode_message(frame: bytes, message_type: type[T]) -> T:
    """Decode a message. Errors: ValueError."""
    try:
        return msgpack.decode(frame, type=message_type)
    except DecodeError as error:
        raise ValueError(str(error)) from error
