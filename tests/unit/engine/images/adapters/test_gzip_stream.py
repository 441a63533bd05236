"""Compression by blocks gives one ordinary gzip member."""

from __future__ import annotations

import gzip
import hashlib
import os
from pathlib import Path

import pytest

from engine.images.adapters import gzip_stream
from engine.images.adapters.gzip_stream import GzipStream


async def compress(path: Path) -> tuple[GzipStream, bytes, list[int]]:
    """Compress a file; return the stream, its bytes, and the progress reports."""
    progress: list[int] = []
    stream = GzipStream(path, progress.append)
    return stream, b"".join([chunk async for chunk in stream.chunks()]), progress


@pytest.mark.parametrize("size", [0, 1, 4095, 4096, 4097, 8192, 100_000])
async def test_any_size_round_trips(
    size: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Digest and size describe the compressed bytes."""
    monkeypatch.setattr(gzip_stream, "_BLOCK_BYTES", 4096)
    content = os.urandom(size // 2) + b"words " * size
    path = tmp_path / "file"
    path.write_bytes(content[:size])

    stream, compressed, progress = await compress(path)

    assert content[:size] == gzip.decompress(compressed)
    assert (f"sha256:{hashlib.sha256(compressed).hexdigest()}", len(compressed)) == (
        stream.digest,
        stream.size,
    )
    assert progress == sorted(progress)
    assert size == (progress or [0])[-1]


async def test_incompressible_blocks_are_stored_with_little_overhead(tmp_path: Path) -> None:
    noise = os.urandom(2 << 20)
    content = b"words " * 300_000 + noise + b"words " * 300_000
    path = tmp_path / "file"
    path.write_bytes(content)

    _, compressed, _ = await compress(path)

    assert content == gzip.decompress(compressed)
    assert len(compressed) < len(noise) * 1.3


async def test_output_is_deterministic(tmp_path: Path) -> None:
    """A registry that has the blob then needs no second upload."""
    path = tmp_path / "file"
    path.write_bytes(b"words and words " * 500_000)

    first, second = await compress(path), await compress(path)

    assert first[1] == second[1]
