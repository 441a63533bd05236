"""Expiry and eviction in the TTL cache."""

from __future__ import annotations

from skep.process.ttl_cache import TtlCache


def test_entries_expire_after_the_default_or_their_own_ttl() -> None:
    now = [100.0]
    cache: TtlCache[str, int] = TtlCache(10, lambda: now[0])
    cache.put("a", 1)
    cache.put("b", 2, 5)

    now[0] = 106

    assert (cache.get("a"), cache.get("b"), cache.get("c")) == (1, None, None)
    now[0] = 110
    assert cache.get("a") is None


def test_oldest_entries_are_evicted_when_full() -> None:
    cache: TtlCache[int, int] = TtlCache(10, lambda: 0.0)

    for number in range(1000):
        cache.put(number, number)

    cached = [number for number in range(1000) if cache.get(number) is not None]
    assert list(range(1000 - len(cached), 1000)) == cached
    assert len(cached) < 1000
