"""The watchdog tells a hung worker from a slow one."""

import signal
import subprocess

import pytest

from engine.gateway.core.haproxy.config import PGID_FILE
from engine.gateway.haproxy.process import WorkerSample, sample_worker
from engine.gateway.haproxy.watchdog import wait_until_idle
from tests.fakes.clock import FakeClock
from tests.support.waiting import wait_until

IDLE = WorkerSample(pid=1, cpu_ticks=100, is_busy=False)


class InstantClock(FakeClock):
    """A clock whose sleeps end at once."""

    async def sleep(self, seconds):
        self.advance(seconds)


@pytest.mark.parametrize(
    "earlier",
    [
        pytest.param([IDLE._replace(is_busy=True)] * 20, id="gets no CPU"),
        pytest.param([IDLE._replace(cpu_ticks=n // 5) for n in range(20)], id="gets little CPU"),
        pytest.param([IDLE._replace(pid=2 + n) for n in range(20)], id="restarts"),
        pytest.param([None] * 20, id="is unknown"),
    ],
)
async def test_worker_hangs_only_once_it_stays_idle(earlier):
    samples = [*earlier, *[IDLE] * 7]

    await wait_until_idle(lambda: samples.pop(0), InstantClock())

    assert samples == []


def test_running_process_is_busy_until_it_is_stopped(tmp_path):
    with subprocess.Popen(["sh", "-c", "while :; do :; done"], start_new_session=True) as worker:
        try:
            (tmp_path / PGID_FILE).write_text(f"{worker.pid}\n")
            wait_until(lambda: sample_worker(tmp_path).cpu_ticks > 0, "CPU time")
            assert sample_worker(tmp_path).is_busy

            worker.send_signal(signal.SIGSTOP)

            wait_until(lambda: not sample_worker(tmp_path).is_busy, "the stop")
        finally:
            worker.kill()
    assert sample_worker(tmp_path) is None
