"""HPACK without a dynamic table, so that a header block means the same on every connection.

Each side asks its peer for a table of size 0. A peer that complies repeats the same few blocks,
and all connections share one cache of their decoded form.

Source:  RFC 7541.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final

import hpack
from hpack.hpack import encode_integer

from skep.transport.core.frames import ErrorCode, Http2Error

Headers = Mapping[str, str]

HEADERS_LIMIT_BYTES: Final = 16 << 10
EMPTY_TABLE_UPDATE: Final = b"\x20"
"""Prefix of a connection's first block, which sets the sender's dynamic table size to 0."""

_CACHED_BLOCKS: Final = 512
_CACHED_BLOCK_LIMIT_BYTES: Final = 512
_LITERAL_WITHOUT_INDEXING: Final = b"\x00"
_LENGTH_PREFIX_BITS: Final = 7
# Section 4.2 allows two size updates in a row. Thousands would take long to decode.
THREE_SIZE_UPDATES: Final = re.compile(rb"(?:[\x20-\x3e]|\x3f[\x80-\xff]*[\x00-\x7f]){3}")


def encode_block(headers: Iterable[tuple[str, str]]) -> bytes:
    """Return a block of literals, which is valid on any connection."""
    return b"".join(
        _LITERAL_WITHOUT_INDEXING + _encode_string(name) + _encode_string(value)
        for name, value in headers
    )


class BlockDecoder:
    """Decodes the header blocks of one connection, in order."""

    __slots__ = ("_decoder",)

    def __init__(self) -> None:
        # None once the peer has disabled its dynamic table.
        self._decoder: hpack.Decoder | None = hpack.Decoder(HEADERS_LIMIT_BYTES)

    def decode(self, block: bytes) -> Headers:
        """Return a block's headers; a repeated name keeps its last value. Errors: Http2Error."""
        if self._decoder is not None and block.startswith(EMPTY_TABLE_UPDATE):
            self._decoder = None
        if self._decoder is not None:
            return _decode(self._decoder, block)
        if len(block) > _CACHED_BLOCK_LIMIT_BYTES:
            return _decode_without_table(block)
        return _decode_cached(block)


def _decode_without_table(block: bytes) -> Headers:
    decoder = hpack.Decoder(HEADERS_LIMIT_BYTES)
    decoder.header_table_size = decoder.max_allowed_table_size = 0
    return _decode(decoder, block)


# The result depends on the block alone, so nothing invalidates it.
_decode_cached = lru_cache(_CACHED_BLOCKS)(_decode_without_table)


def _decode(decoder: hpack.Decoder, block: bytes) -> Headers:
    if THREE_SIZE_UPDATES.match(block):
        raise Http2Error("too many table size updates", ErrorCode.COMPRESSION_ERROR)
    try:
        headers = decoder.decode(block, raw=True)
    except (hpack.HPACKError, ValueError) as error:
        raise Http2Error("a header block is invalid", ErrorCode.COMPRESSION_ERROR) from error
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in headers}


def _encode_string(text: str) -> bytes:
    encoded = text.encode("latin-1")
    return bytes(encode_integer(len(encoded), _LENGTH_PREFIX_BITS)) + encoded
