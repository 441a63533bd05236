"""The allocation of slots."""

from __future__ import annotations

from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE, MAX_POOL_SIZE, RouteSlot, SlotPool
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HttpRoute

ROUTE = ProxyRoute(service_id="web", http=HttpRoute(port=80))


def add(pool: SlotPool, key: str) -> RouteSlot:
    slot = pool.find_free(key).with_route(ROUTE, frozenset())
    pool.put(slot)
    return slot


def test_freed_slot_is_taken_last_and_with_a_new_serial_also_after_a_restart() -> None:
    pool = SlotPool()
    first = add(pool, "first")
    pool.put(pool.without_route(first))

    for continued in (SlotPool(reversed(list(pool))), pool):
        slots = [add(continued, str(n)) for n in range(INITIAL_POOL_SIZE)]

        assert slots[-1].port == first.port
        assert len({first.serial, *(slot.serial for slot in slots)}) == INITIAL_POOL_SIZE + 1
        assert (len(continued), continued.find("first")) == (INITIAL_POOL_SIZE, None)


def test_full_pool_doubles_up_to_its_limit() -> None:
    pool, sizes = SlotPool(), set()

    for number in range(MAX_POOL_SIZE):
        add(pool, str(number))
        sizes.add(len(pool))

    assert sorted(sizes) == [128, 256, 512, 1024, 2048, 4096, 8192]
    assert pool.find_free("more") is None
    assert pool[MAX_POOL_SIZE - 1].port < 32768


def test_partly_written_pool_is_restored_to_its_full_size() -> None:
    assert len(SlotPool([RouteSlot(number=INITIAL_POOL_SIZE)])) == 2 * INITIAL_POOL_SIZE
