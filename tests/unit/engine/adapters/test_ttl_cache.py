"""What is true for a while is forgotten afterwards."""

from __future__ import annotations

from engine.adapters.ttl_cache import TtlCache


def test_a_value_lasts_for_its_time() -> None:
    """The memory's, or one of its own."""
    now = [100.0]
    memory: TtlCache[str, int] = TtlCache(10, lambda: now[0])
    memory.put("a", 1)
    memory.put("b", 2, 5)

    now[0] = 106

    assert (1, None, None) == (memory.get("a"), memory.get("b"), memory.get("c"))
    now[0] = 110
    assert memory.get("a") is None


def test_the_oldest_make_room() -> None:
    """A client that asks for ever more costs no more memory."""
    memory: TtlCache[int, int] = TtlCache(10, lambda: 0.0)

    for number in range(1000):
        memory.put(number, number)

    kept = [number for number in range(1000) if memory.get(number) is not None]
    assert list(range(1000 - len(kept), 1000)) == kept
    assert len(kept) < 1000
