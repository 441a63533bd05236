"""A forked daemon or manager equals one that was really started."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan import is_alive, read_cmdline
from tests.integration.cluster.swarm import init_swarm
from tests.support.forking.inherit import parse_signals
from tests.support.forking.launcher import LAUNCHER, ForkedProcess, Launcher
from tests.support.forking.server import MODULES
from tests.support.waiting import wait_until

_STATUS = ("Umask", "Uid", "Gid", "Groups", "Cap", "SigBlk", "NoNewPrivs")
_LIST_GENERATORS = """
import gc, random, sys
from tests.support.forking.server import import_program
import_program(sys.argv[1])
gc.unfreeze()
generators = [each for each in gc.get_objects() if type(each) is random.Random]
print([each for each in generators if each is not random.random.__self__])
"""


@pytest.fixture
def host(monkeypatch):
    monkeypatch.setattr(LAUNCHER, "is_enabled", True)
    with hosts_on_a_lan(1) as (host,):
        yield host


def read_settled_status(proc: Path) -> list[str]:
    """Skip the moments in which a process blocks all signals to start a thread or a child."""
    samples = []

    def is_settled() -> bool:
        samples.append((proc / "status").read_text())
        return "SigBlk:\tffff" not in samples[-1]

    wait_until(is_settled, "the usual signal mask")
    return samples[-1].splitlines()


def describe(pid: int) -> dict[str, object]:
    proc = Path("/proc", str(pid))
    variables = (proc / "environ").read_text().split("\0")
    status = read_settled_status(proc)
    return {
        "status": [line for line in status if line.startswith(_STATUS)],
        # Without glibc's two internal signals: only posix_spawn can set them to be ignored.
        "ignored": [parse_signals(line.split()[1]) for line in status if line.startswith("SigIgn")],
        "files": [(proc / name).read_text() for name in ("cgroup", "limits", "comm")],
        "links": [(proc / name).readlink() for name in ("ns/net", "ns/mnt", "cwd", "exe", "fd/2")],
        "hostname": subprocess.check_output(["nsenter", "-u", "-t", str(pid), "hostname"]),
        "leads_session": os.getsid(pid) == pid,
        "program": read_cmdline(pid).split(b"\0")[:4],
        "variables": {each for each in variables if not each.startswith(("PATH=", "SKEP_TEST_"))},
    }


def is_forked(pid: int) -> bool:
    parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    return b"tests.support.forking.server" in read_cmdline(parent)


def test_forked_daemon_and_manager_equal_those_of_a_restart(host: Host):
    host.start()
    init_swarm(host)
    forked = [(is_forked(pid), describe(pid)) for pid in host.daemon_pids()]
    assert read_cmdline(host.process.pid).decode().split("\0") == [*host.daemon, ""]

    host.stop()
    assert host.process.returncode == 0
    host.start()
    wait_until(lambda: host.info()["ControlAvailable"], "the manager", 60)
    host.docker("node", "ls")

    assert [is_forked(pid) for pid in host.daemon_pids()] == [False, False]
    for (was_forked, before), pid in zip(forked, host.daemon_pids(), strict=True):
        after = describe(pid)
        assert before.pop("variables") ^ after.pop("variables") == set()
        assert (was_forked, before) == (True, after)


def test_forked_manager_ends_with_its_killed_daemon(host: Host):
    host.start()
    init_swarm(host)
    manager = host.manager_pid()

    host.kill()

    assert host.process.returncode == -signal.SIGKILL
    wait_until(lambda: not is_alive(manager), "the manager to end", 60)


@pytest.mark.parametrize(
    ("wrapper", "expected"),
    [
        (["env"], ForkedProcess),
        (["env", "TZ=XYZ-5"], subprocess.Popen),
        (["env", "-C", "/"], subprocess.Popen),
        (["nice"], subprocess.Popen),
        (["setpriv", "--no-new-privs"], subprocess.Popen),
        (["unshare", "--ipc"], subprocess.Popen),
    ],
)
def test_unusual_wrapper_gets_a_real_start(monkeypatch, wrapper, expected):
    monkeypatch.setattr(LAUNCHER, "is_enabled", True)
    command = [*wrapper, sys.executable, "-m", "agent", "--version"]

    process = LAUNCHER.start(
        command, may_fork=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE
    )

    with process.stdout:
        assert process.stdout.read().lower().startswith(b"skep")
    assert (process.wait(), type(process)) == (0, expected)


def test_preload_imports_the_manager_before_its_first_start():
    launcher = Launcher()
    launcher.is_enabled = True
    command = [sys.executable, "-m", "agent", "--version"]
    try:
        launcher.start(
            command, may_fork=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        ).wait()
        (servers,) = launcher._servers.values()
        maps = Path(f"/proc/{servers.processes[-1].pid}/maps")
        assert "pydantic_core" not in maps.read_text()

        launcher.preload_managers()

        assert "pydantic_core" in maps.read_text()
        assert (servers.directory / "log").read_text() == ""
    finally:
        launcher.close()


@pytest.mark.parametrize("program", MODULES)
def test_no_import_seeds_a_generator_that_the_children_would_share(program):
    """Python seeds only the module `random` anew after a fork."""
    assert subprocess.check_output([sys.executable, "-c", _LIST_GENERATORS, program]) == b"[]\n"
