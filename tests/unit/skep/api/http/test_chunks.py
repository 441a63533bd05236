"""The scanner finds the end of a chunked body, however the body is split."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from skep.api.http.chunks import ChunkScanner

_LAST_CHUNK = b"0\r\n\r\n"
_PAYLOADS = st.lists(st.sampled_from([_LAST_CHUNK, b"\n", b"ff\r\n", b"x" * 20]), min_size=1).map(
    b"".join
)
_SIZE_LINES = st.sampled_from([b"%x\r\n", b"%X\r\n", b"000%x\r\n", b"%x;name=0\r\n"])


@given(st.lists(st.tuples(_SIZE_LINES, _PAYLOADS), max_size=5), st.integers(1, 60))
def test_payload_is_skipped_and_the_next_request_is_cut_off(
    chunks: list[tuple[bytes, bytes]], read_bytes: int
) -> None:
    body = b"".join(line % len(payload) + payload + b"\r\n" for line, payload in chunks)
    *reads, last = [b"", *(body[at : at + read_bytes] for at in range(0, len(body), read_bytes))]
    scanner = ChunkScanner()

    assert [scanner.find_end(data) for data in reads] == [len(data) for data in reads]
    assert scanner.find_end(last + _LAST_CHUNK + b"GET /0\r\n\r\n") == len(last + _LAST_CHUNK)
