"""Tasks whose process or monitor a signal has stopped."""

import asyncio
import os
import signal
import subprocess

from agent.health.tasks import check_stopped_processes


async def test_stopped_monitor_is_named_until_it_continues():
    script = "sh -c 'echo $$; exec cat'; :"
    with subprocess.Popen(["sh", "-c", script], stdin=-1, stdout=-1) as monitor:  # noqa: ASYNC220 - it waits for nothing slow
        pids = {"t1": int(monitor.stdout.readline()), "gone": 2**22 + 1}
        monitor.send_signal(signal.SIGSTOP)
        try:
            await asyncio.to_thread(os.waitid, os.P_PID, monitor.pid, os.WSTOPPED)
            (problem,) = await check_stopped_processes(lambda: pids)
        finally:
            monitor.send_signal(signal.SIGCONT)

        assert "(conmon) of task t1" in problem.message
        assert f"kill -CONT {monitor.pid}" in problem.message
        assert await check_stopped_processes(lambda: pids) == []
