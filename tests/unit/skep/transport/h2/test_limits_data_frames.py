"""Merging DATA frames."""

from __future__ import annotations

import pytest
from hyperframe.frame import DataFrame, PingFrame

from skep.transport.h2.limits import FRAME_LIMIT_BYTES, merge_data_frames


def data(stream_id: int, payload: bytes, *flags: str) -> bytes:
    """Return a DATA frame."""
    return DataFrame(stream_id, payload, flags=flags).serialize()


def test_consecutive_frames_of_a_stream_become_one() -> None:
    batch = data(1, b"a") + data(1, b"") + data(1, b"bc") + data(3, b"d") + data(3, b"e")

    assert merge_data_frames(batch) == data(1, b"abc") + data(3, b"de")


@pytest.mark.parametrize(
    "batch",
    [
        pytest.param(data(1, b"a") + data(3, b"b") + data(1, b"c"), id="other stream"),
        pytest.param(data(1, b"a") + data(1, b"b", "END_STREAM"), id="end of stream"),
        pytest.param(data(1, b"a", "PADDED") * 2, id="padded"),
        pytest.param(PingFrame(0).serialize() * 2, id="other type"),
        pytest.param(data(1, b"a") + data(1, bytes(FRAME_LIMIT_BYTES)), id="too large"),
        pytest.param(data(1, b"a") + data(1, b"bc")[:-1], id="incomplete"),
        pytest.param(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", id="preface"),
    ],
)
def test_other_frames_are_unchanged(batch: bytes) -> None:
    assert merge_data_frames(batch) == batch
