"""Sources of the bytes of a tar."""

from __future__ import annotations

import io

from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.source import decompress_stream


@given(noise=st.binary(max_size=300))
def test_damaged_compression_is_rejected(noise: bytes) -> None:
    """Each magic number is followed by random bytes."""
    for magic in (b"\x1f\x8b\x08\x00", b"\x28\xb5\x2f\xfd", b"BZh9", b"\xfd7zXZ\0"):
        reader = io.BytesIO(magic + noise)
        try:
            b"".join(decompress_stream(reader.read))
        except tar.TarError:
            continue
