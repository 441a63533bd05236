"""Process lists of the real host."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.core.process_table import DEFAULT_TITLES, select_processes
from engine.runtime.adapters import processes
from engine.runtime.adapters.processes import HostProcesses
from skep.api.errors import InvalidArgument
from tests.support.waiting import wait_until


@pytest.fixture
def child() -> Iterator[subprocess.Popen[bytes]]:
    """Yield a child process."""
    with subprocess.Popen(["sleep", "60"]) as process:
        yield process
        process.kill()


async def test_list_pids_includes_process_and_child(child: subprocess.Popen[bytes]) -> None:
    """A child stays in its parent's cgroup."""
    pids = await HostProcesses().list_pids(os.getpid())

    assert {os.getpid(), child.pid} <= pids


async def test_list_pids_of_exited_process_is_empty(child: subprocess.Popen[bytes]) -> None:
    """The container ended a moment ago."""
    child.kill()
    child.wait()

    assert await HostProcesses().list_pids(child.pid) == frozenset()


@pytest.mark.skipif(shutil.which("ps") is None, reason="needs ps")
async def test_run_ps_returns_requested_columns() -> None:
    listing = await HostProcesses().run_ps(["-eo", "pid,ppid"])

    table = select_processes(listing, {os.getpid()})
    assert table.rows == [[str(os.getpid()), str(os.getppid())]]


@pytest.mark.skipif(shutil.which("ps") is None, reason="needs ps")
async def test_invalid_ps_arguments_are_rejected() -> None:
    """The status is 400, with the message of `ps`."""
    with pytest.raises(InvalidArgument, match="ps: "):
        await HostProcesses().run_ps(["--nosuch"])


async def test_without_ps_the_default_columns_are_read_from_proc(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A minimal host has no procps."""

    async def missing(_: object) -> str:
        raise FileNotFoundError

    monkeypatch.setattr(processes, "_run_ps", missing)

    table = select_processes(await HostProcesses().run_ps(["-ef"]), {os.getpid()})

    assert table.titles == list(DEFAULT_TITLES)
    assert [row[1] for row in table.rows] == [str(os.getpid())]
    with pytest.raises(InvalidArgument, match="has no ps"):
        await HostProcesses().run_ps(["aux"])


@pytest.fixture
def multiline_child() -> Iterator[subprocess.Popen[bytes]]:
    """Yield a process whose arguments contain several kinds of line break."""
    script = "import sys\n\n'''\x1c\u2028'''\nsys.stdin.read()"
    with subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE) as process:
        cmdline = Path(f"/proc/{process.pid}/cmdline")
        wait_until(lambda: b"sys.stdin" in cmdline.read_bytes(), "the arguments to be there")
        yield process
        process.kill()


async def test_a_command_line_of_several_lines_stays_one_row(
    multiline_child: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The listings from `ps` and from /proc both keep it on one row."""

    async def missing(_: object) -> str:
        raise FileNotFoundError

    listings = [await HostProcesses().run_ps(["-ef"])]
    monkeypatch.setattr(processes, "_run_ps", missing)
    listings.append(await HostProcesses().run_ps(["-ef"]))

    for listing in listings:
        (row,) = select_processes(listing, {multiline_child.pid}).rows
        assert row[-1].startswith(f"{sys.executable} -c import sys")
        assert row[-1].endswith("sys.stdin.read()")
