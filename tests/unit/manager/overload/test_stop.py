"""The deadline of a stop."""

import subprocess
import sys

STUCK_PROCESS = """
import os, signal, structlog, threading, uvloop
from manager.overload.stop import stop_on_signal

class BlockedFile:
    def write(self, text):
        threading.Event().wait()

async def main():
    stop_on_signal(timeout_s=0.05)
    {setup}
    os.kill(os.getpid(), signal.SIGTERM)
    while True:
        pass

uvloop.run(main())
"""
SLOW_FINALIZATION = """
import os, signal, uvloop
from manager.overload.stop import exit_without_finalization, stop_on_signal

class State:
    def __del__(self, pause=signal.pause):
        pause()

async def main():
    stop = stop_on_signal(timeout_s=5)
    os.kill(os.getpid(), signal.SIGTERM)
    await stop.wait()

state = State()
uvloop.run(main())
print("stopped", end="")
exit_without_finalization(3)
"""


def run_stuck_process(setup: str = "") -> subprocess.CompletedProcess[bytes]:
    command = [sys.executable, "-c", STUCK_PROCESS.format(setup=setup)]
    return subprocess.run(command, capture_output=True, timeout=20, check=False)


def test_process_whose_event_loop_is_stuck_exits_after_sigterm() -> None:
    result = run_stuck_process()

    assert result.returncode == 0
    assert b"manager.stop_forced" in result.stdout + result.stderr


def test_process_whose_log_is_blocked_exits_after_sigterm() -> None:
    result = run_stuck_process(
        "structlog.configure(logger_factory=structlog.PrintLoggerFactory(BlockedFile()))"
    )

    assert result.returncode == 0


def test_deadline_does_not_kill_a_process_that_has_stopped_in_time() -> None:
    command = [sys.executable, "-c", SLOW_FINALIZATION]

    result = subprocess.run(command, capture_output=True, timeout=20, check=False)

    assert (result.returncode, result.stdout) == (3, b"stopped")
