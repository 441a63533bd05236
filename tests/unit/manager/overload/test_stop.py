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
