"""Notifier wakes the current waiters and keeps no state."""

from __future__ import annotations

import asyncio

from skep.process.notifier import Notifier, ValueNotifier


async def test_notify_wakes_all_waiters_with_its_value() -> None:
    notifier: ValueNotifier[int] = ValueNotifier()
    waiter, subscription = asyncio.ensure_future(notifier.wait()), notifier.subscribe()
    await asyncio.sleep(0)

    notifier.notify(7)

    assert await asyncio.gather(waiter, subscription) == [7, 7]


async def test_notification_without_waiters_is_lost() -> None:
    notifier = Notifier()
    notifier.notify()

    assert not notifier.subscribe().done()


async def test_cancelled_subscription_is_not_a_waiter() -> None:
    notifier = Notifier()
    subscription = notifier.subscribe()
    assert notifier.has_waiters

    subscription.cancel()

    assert not notifier.has_waiters
    notifier.notify()


async def test_wait_for_rechecks_the_predicate_after_each_notification() -> None:
    notifier, items = Notifier(), []
    waiter = asyncio.ensure_future(notifier.wait_for(lambda: len(items) == 2))
    for item in range(2):
        await asyncio.sleep(0)
        assert not waiter.done()
        items.append(item)
        notifier.notify()

    await waiter
