"""Select a log's lines by text and time."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.logs.core.line_filter import FilteredRenderer, LineFilter, TailFinder
from engine.logs.core.log_renderer import PREFIX_BYTES, LogQuery
from skep.api.types.monitoring.logs import LogOptions
from tests.unit.agent.kept_logs.world import at, encode


def iter_blocks(data, options, block_bytes):
    lines = LineFilter(options)
    for start in range(0, len(data), block_bytes):
        yield lines.feed(data[start : start + block_bytes])
    yield lines.flush()


def select(data, options, block_bytes=1000):
    blocks = iter_blocks(data, options, block_bytes)
    return [record[PREFIX_BYTES:].decode() for records in blocks for record in records]


@pytest.mark.parametrize(
    ("text", "expected"),
    [("STRASSE", ["Straße"]), ("a.*", ["a.*b"]), ("stdout", []), ("timeout", ["TimeOut"])],
)
def test_text_is_plain_ignores_case_and_spans_partial_records(text, expected):
    data = encode((1, "Straße"), (1, "a.*b")) + encode((2, "Time"), flag="P") + encode((2, "Out"))

    assert select(data, LogOptions(search=text)) == expected


@given(
    lines=st.lists(st.tuples(st.integers(1, 4), st.sampled_from("ab"))),
    since=st.integers(0, 5),
    until=st.integers(0, 5),
    tail=st.integers(0, 8),
    block_bytes=st.integers(20, 300),
)
def test_tail_counts_the_lines_that_pass_the_filters(lines, since, until, tail, block_bytes):
    lines = [(second, f"{text} {n}") for n, (second, text) in enumerate(sorted(lines))]
    options = LogOptions(search="A", since_ns=at(since), until_ns=at(until), tail=tail)
    data, finder = encode(*lines), TailFinder(tail)
    for records in iter_blocks(data, options, block_bytes):
        finder.add(records)

    matches = [text for second, text in lines if since <= second <= until and "a" in text]
    expected = matches[max(len(matches) - tail, 0) :]
    assert (select(data, finder.resolve(options)), finder.count) == (expected, len(expected))


def test_renderer_ends_after_until():
    renderer = FilteredRenderer(LogQuery(raw=True), LineFilter(LogOptions(until_ns=at(1))))

    assert renderer.feed(encode((1, "a"), (2, "b"))) + renderer.flush() == b"a\n"
    assert renderer.finished
