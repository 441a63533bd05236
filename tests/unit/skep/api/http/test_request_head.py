"""The cache of repeated request heads."""

from __future__ import annotations

import httptools
import pytest
from msgspec.structs import replace

from skep.api.http.request_head import HeadCache, RequestHead, build_head


def build(*names: bytes, keep_alive: bool = True) -> RequestHead:
    parser = httptools.HttpRequestParser(None)
    head = build_head(parser, b"/", [(name, b"0") for name in names])
    return replace(head, keep_alive=keep_alive)


@pytest.mark.parametrize(
    "head",
    [
        build(b"host", b"authorization"),
        build(b"x-registry-auth"),
        build(b"content-length"),
        build(keep_alive=False),
    ],
)
def test_head_with_a_secret_a_body_or_a_close_is_not_kept(head: RequestHead) -> None:
    cache = HeadCache()

    cache.add(b"raw", head)

    assert not cache


def test_cache_is_bounded() -> None:
    cache = HeadCache()

    for number in range(5000):
        cache.add(b"x" * number if number % 2 else b"%d" % number, build(b"host"))

    assert 0 < len(cache) <= 128
    assert max(map(len, cache)) <= 1024
