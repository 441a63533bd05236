"""The monitor's time, when a caller syncs in the middle of the loop's sleep."""

import asyncio

from engine.wireguard.core.peers import PeerTable
from engine.wireguard.monitor import PeerMonitor
from skep.process.tasks import cancel
from tests.support.waiting import run_ready_tasks


class SteppedClock:
    """A clock that the test sets, and whose sleeps take no time."""

    time_s = 0.0

    def now_s(self):
        return self.time_s

    async def sleep(self, seconds):
        await asyncio.sleep(0)


class RecordingTable(PeerTable):
    """Records the time of each step."""

    def __init__(self):
        super().__init__({})
        self.times_s = []

    def step(self, entries, now_s, **options):
        self.times_s.append(now_s)
        return super().step(entries, now_s, **options)


async def test_sync_sees_the_time_slept_so_far_but_not_a_stall(monkeypatch):
    monkeypatch.setattr("engine.wireguard.monitor.run_wg", lambda *_: "private\tpublic\t1\toff")
    clock, table, lock = SteppedClock(), RecordingTable(), asyncio.Lock()
    monitor = PeerMonitor("skepwg0", table, None, clock)
    monitor.public_key, monitor.port = "public", 1
    await monitor.sync()
    task = asyncio.create_task(monitor.run(lock, list))

    for time_s in (3, 1000):
        await run_ready_tasks()
        clock.time_s = time_s
        async with lock:
            await monitor.sync()
    await cancel(task)

    assert table.times_s == [0, 3, 13]
