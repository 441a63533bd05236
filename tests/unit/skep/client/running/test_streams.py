"""A container's output is passed on unchanged, and a cut never looks like its end."""

from __future__ import annotations

import io

import pytest

from skep.api.errors import Unavailable
from skep.api.frames import Stream, pack_frame
from skep.client.running.streams import copy_output

OUTPUT = pack_frame(Stream.STDOUT, b"\x1b[2J\xff") + pack_frame(Stream.STDERR, b"warning")


def test_streams_stay_apart_however_the_frames_arrive(capfdbinary) -> None:
    source = io.BytesIO(OUTPUT)

    copy_output(lambda _: source.read(1), is_raw=False)

    assert tuple(capfdbinary.readouterr()) == (b"\x1b[2J\xff", b"warning")


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (OUTPUT[:3], "cut off"),
        (OUTPUT[:-1], "cut off"),
        (OUTPUT + pack_frame(Stream.SYSTEM, b"node lost"), "node lost"),
    ],
)
@pytest.mark.usefixtures("capfdbinary")
def test_cut_output_is_an_error(data, message) -> None:
    with pytest.raises(Unavailable, match=message):
        copy_output(io.BytesIO(data).read, is_raw=False)
