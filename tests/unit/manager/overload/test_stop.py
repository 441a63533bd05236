"""The deadline of a stop."""

import subprocess
import sys

STUCK_PROCESS = """
import os, signal, uvloop
from manager.overload.stop import stop_on_signal

async def main():
    stop_on_signal(timeout_s=0.05)
    os.kill(os.getpid(), signal.SIGTERM)
    while True:
        pass

uvloop.run(main())
"""


def test_process_whose_event_loop_is_stuck_exits_after_sigterm() -> None:
    result = subprocess.run(
        [sys.executable, "-c", STUCK_PROCESS], capture_output=True, timeout=60, check=True
    )

    assert b"manager.stop_forced" in result.stdout + result.stderr
