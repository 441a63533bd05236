"""The tar writer's output can be read by Skep's reader and by `tarfile`."""

from __future__ import annotations

import io
import os
import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.trees import tarwriter
from engine.adapters.trees.tarwriter import (
    MemoryTarWriter,
    SizeLimitExceeded,
    TarMember,
    encode_header,
)
from engine.adapters.unpacking import tar
from engine.adapters.unpacking.source import StreamSource

names = st.binary(min_size=1, max_size=300).filter(
    lambda name: b"\0" not in name and not name.endswith(b"/")
)


def member(name: bytes, kind: bytes = tarwriter.REGULAR, **fields: object) -> TarMember:
    """Return a tar member owned by root, with these fields overridden."""
    stats = os.stat_result((0o640, 0, 0, 1, 0, 0, 0, 0, 0, 0), {"st_mtime_ns": 0})
    result = TarMember(name, kind, stats)
    for key, value in fields.items():
        setattr(result, key, value)
    return result


@given(
    name=names,
    link=names,
    uid=st.integers(0, (1 << 32) - 2),
    gid=st.integers(0, (1 << 32) - 2),
    mtime_s=st.integers(-(1 << 33), 1 << 36),
    value=st.binary(max_size=2000),
)
def test_headers_round_trip_through_our_reader(
    name: bytes, link: bytes, uid: int, gid: int, mtime_s: int, value: bytes
) -> None:
    """Values that do not fit a ustar header go into PAX records."""
    written = member(
        name, tarwriter.SYMLINK, link=link, uid=uid, gid=gid, mtime_s=mtime_s,
        xattrs={"user.x": value},
    )  # fmt: skip

    (read,) = tar.entries(StreamSource(iter((encode_header(written) + bytes(1024),))))

    assert (read.name, read.link, read.uid, read.gid) == (name, link, uid, gid)
    assert read.mtime_ns == mtime_s * 1_000_000_000
    assert read.xattrs == {b"user.x": value}


def test_tarfile_reads_large_size_and_uid() -> None:
    """The size exceeds 8 GiB, and the uid exceeds seven octal digits."""
    written = member(b"big", size=9 << 30, uid=3_000_000)

    with tarfile.open(fileobj=io.BytesIO(encode_header(written) + bytes(512)), mode="r|") as read:
        first = read.next()

    assert first is not None
    assert (first.size, first.uid, first.mode) == (9 << 30, 3_000_000, 0o640)


def test_device_keeps_major_and_minor() -> None:
    (read,) = tar.entries(
        StreamSource(
            iter((encode_header(member(b"d", tarwriter.CHAR, device=(1, 3))) + bytes(1024),))
        )
    )

    assert read.device == (1, 3)


def test_memory_output_raises_beyond_its_limit() -> None:
    """The caller then hands the job to a worker process."""
    output = MemoryTarWriter(10_000)
    for _ in range(20):
        output.add(member(b"x"))

    with pytest.raises(SizeLimitExceeded):
        output.content()
