"""Short commands: their output, and the clean-up after a time-out or a cancellation."""

import asyncio
import os
import signal
from pathlib import Path

import pytest
import uvloop

from skep.process.commands import kill_child, run_command


def list_children() -> set[str]:
    """Return the pids of this thread's children, also of those that nobody has waited for."""
    return set(Path("/proc/thread-self/children").read_text().split())


def test_returns_exit_code_and_both_outputs():
    result = uvloop.run(run_command("sh", "-c", "echo out; echo err >&2; exit 3", timeout_s=60))

    assert (result.returncode, result.stdout, result.stderr) == (3, b"out\n", b"err\n")


def test_missing_program_is_an_os_error():
    with pytest.raises(FileNotFoundError):
        uvloop.run(run_command("/no/such/program", timeout_s=60))


def test_time_out_after_the_command_has_exited_is_only_a_time_out(tmp_path):
    pid_file = tmp_path / "pid"
    # The grandchild keeps the output open, so the time-out finds no process to kill.
    script = f"sleep 600 & echo $! > {pid_file}"

    with pytest.raises(TimeoutError):
        uvloop.run(run_command("sh", "-c", script, timeout_s=1))

    if pid_file.exists():
        os.kill(int(pid_file.read_text()), signal.SIGKILL)


def test_cancellation_kills_the_command(tmp_path):
    fifo = tmp_path / "pid"
    os.mkfifo(fifo)

    async def start_and_cancel() -> int:
        script = f"echo $$ > {fifo}; exec sleep 600"
        task = asyncio.create_task(run_command("sh", "-c", script, timeout_s=600))
        pid = int(await asyncio.to_thread(fifo.read_text))
        task.cancel()
        await asyncio.wait([task])
        return pid

    assert not Path(f"/proc/{uvloop.run(start_and_cancel())}").exists()


@pytest.mark.parametrize("loop_rounds", range(1, 6))
def test_cancellation_during_the_start_leaves_no_child(loop_rounds):
    async def start_and_cancel() -> set[str]:
        earlier = list_children()
        task = asyncio.create_task(run_command("sleep", "600", timeout_s=600))
        for _ in range(loop_rounds):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        return list_children() - earlier

    assert uvloop.run(start_and_cancel()) == set()


def test_killing_a_child_that_has_exited_keeps_its_exit_code():
    async def exit_and_kill() -> int | None:
        process = await asyncio.create_subprocess_exec("true")
        await process.wait()
        await kill_child(process)
        return process.returncode

    assert uvloop.run(exit_and_kill()) == 0
