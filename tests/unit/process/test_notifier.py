"""Notifier wakes the current waiters and keeps no state."""

from __future__ import annotations

import asyncio

import pytest

from process.notifier import Notifier, ValueNotifier, Wakeup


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


async def test_wakeup_keeps_a_wake_for_the_next_wait_only() -> None:
    wakeup = Wakeup()
    wakeup.wake()
    await wakeup.wait()
    waiting = asyncio.create_task(wakeup.wait())
    await asyncio.sleep(0)
    assert not waiting.done()

    wakeup.wake()

    await waiting


async def test_closed_wakeup_fails_every_wait() -> None:
    wakeup = Wakeup()
    waiting = asyncio.create_task(wakeup.wait())
    await asyncio.sleep(0)

    wakeup.close(EOFError())

    for wait in (waiting, wakeup.wait()):
        with pytest.raises(EOFError):
            await wait
