"""The conversion of CRI records to Docker's JSON lines."""

import json

from hypothesis import given
from hypothesis import strategies as st

from engine.docker_files.core.formats import JsonLineEncoder
from engine.logs.core.line_reader import BufferedOutput, LineReader

TIME = b"2026-01-02T15:04:05.123456789+00:00"

texts = st.binary(max_size=20) | st.sampled_from(
    [b"\\n", b'"\\', "é\u2028".encode(), b"\xc3", b"x" * 8000, TIME + b" stdout F "]
)
records = st.builds(
    lambda kind, text: TIME + kind + text.replace(b"\n", b"") + b"\n",
    st.sampled_from([b" stdout F ", b" stdout P ", b" stderr F ", b" stderr P ", b" damaged "]),
    texts,
)


@given(st.lists(records, max_size=20).map(b"".join), st.integers(30, 20_000))
def test_resumed_blocks_give_the_lines_of_the_line_reader(log, block_bytes):
    buffered, output = BufferedOutput(), b""
    for start in range(0, len(log), block_bytes):
        encoder = JsonLineEncoder(buffered)
        output += encoder.feed(log[start : start + block_bytes])
        buffered = encoder.buffered

    assert [(line["stream"], line["log"]) for line in map(json.loads, output.splitlines())] == [
        (line.stream.decode(), line.text.decode(errors="replace") + "\n" * line.is_last)
        for line in LineReader().feed(log)
    ]


def test_line_has_dockers_escapes_and_order_and_utc():
    encoder = JsonLineEncoder(BufferedOutput())
    encoder.set_attributes({"tag": "t", "a": "b"})

    assert encoder.feed(b"2026-01-02T01:04:05.123456789+02:00 stderr F <\x1b\t\r\n") == (
        rb'{"log":"\u003c\u001b\u0009\r\n","stream":"stderr","attrs":{"a":"b","tag":"t"},'
        b'"time":"2026-01-01T23:04:05.123456789Z"}\n'
    )


def test_unterminated_line_gets_no_newline():
    encoder = JsonLineEncoder(BufferedOutput())

    assert encoder.feed(TIME + b" stdout P prompt\n") == b""
    assert json.loads(encoder.flush())["log"] == "prompt"
