"""Splitting rendered logs into lines."""

from __future__ import annotations

from manager.logs.core.lines import LineSplitter, MergedLogParser
from skep.api.frames import pack_frame

SECOND_NS = 10**9


def stamp(second: int, text: bytes) -> bytes:
    return b"1970-01-01T00:00:%02d.000000000Z %b" % (second, text)


def test_lines_of_one_time_form_a_run_without_timestamps() -> None:
    lines = ((1, 1, b"a\n"), (2, 1, b"b\n"), (1, 2, b"c\n"))
    chunk = b"".join(pack_frame(stream, stamp(second, text)) for stream, second, text in lines)

    assert LineSplitter(keeps_timestamps=False).split(chunk) == [
        (SECOND_NS, pack_frame(1, b"a\n") + pack_frame(2, b"b\n")),
        (2 * SECOND_NS, pack_frame(1, b"c\n")),
    ]


def test_rest_of_a_partial_line_is_unchanged_even_if_it_looks_like_a_timestamp() -> None:
    splitter = LineSplitter(keeps_timestamps=False)
    splitter.split(pack_frame(1, stamp(1, b"it is ")))
    rest = pack_frame(1, stamp(9, b"now\n"))

    assert splitter.split(rest) == [(SECOND_NS, rest)]


def test_terminal_lines_keep_their_order_when_the_clock_is_set_back() -> None:
    chunk = stamp(5, b"a\r\n") + stamp(3, b"b\r\n")

    assert LineSplitter(keeps_timestamps=True).split(chunk) == [(5 * SECOND_NS, chunk)]


def test_merged_log_mixes_terminals_and_frames() -> None:
    prompt, line = stamp(1, b"com.docker.swarm.x $ "), stamp(2, b"com.docker.swarm.y text\n")
    data = prompt + pack_frame(2, line) + line + pack_frame(1, line)
    parser = MergedLogParser()

    lines = parser.feed(data[:-5]) + parser.feed(data[-5:])

    assert lines == [(1, prompt), (2, line), (1, line), (1, line)]
