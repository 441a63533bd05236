"""The warning about replaced libraries, on a copy of the files that /proc has."""

import os
import shutil

import pytest

from agent.health.libraries import LibraryMonitor
from skep.api.compatibility import CompatibilityLevel

SERVICE = "0::/system.slice/skep.service\n"
LIBC = "/usr/lib/x86_64-linux-gnu/libc.so.6"


def add_process(root, pid, name, file, cgroup=SERVICE, mode="r-xp"):
    folder = root / "proc" / str(pid)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "comm").write_text(f"{name}\n")
    (folder / "cgroup").write_text(cgroup)
    (folder / "maps").write_text(f"7f10000-7f20000 {mode} 00026000 fe:01 1234      {file}\n")


@pytest.fixture
def root(tmp_path):
    (tmp_path / "var/lib/dpkg").mkdir(parents=True)
    (tmp_path / "var/lib/dpkg/status").touch()
    add_process(tmp_path, "self", "skep", LIBC)
    return tmp_path


@pytest.fixture
def monitor(root):
    return LibraryMonitor(lambda: CompatibilityLevel.V0_6, root)


async def test_warning_lasts_from_the_update_until_the_last_old_process_ends(root, monitor):
    add_process(root, 10, "conmon", LIBC)
    assert await monitor.check() == []

    for pid, name in ((10, "conmon"), (11, "conmon"), (12, "haproxy")):
        add_process(root, pid, name, f"{LIBC} (deleted)")
    os.utime(root / "var/lib/dpkg/status", ns=(1, 1))
    (problem,) = await monitor.check()
    assert (problem.reason, problem.is_error) == ("outdated-libraries", False)
    assert ": conmon, haproxy;" in problem.message

    shutil.rmtree(root / "proc/11")
    add_process(root, 12, "haproxy", LIBC)  # it has executed itself again
    assert ": conmon;" in (await monitor.check())[0].message

    shutil.rmtree(root / "proc/10")
    assert await monitor.check() == []


@pytest.mark.parametrize(
    ("file", "options"),
    [
        ("/memfd:runc_cloned:/proc/self/exe", {}),
        ("/usr/lib/skep/lib/python3.11/site-packages/msgspec/_core.so", {}),
        ("/usr/lib/locale/locale-archive", {"mode": "r--p"}),
        (LIBC, {"cgroup": "0::/system.slice/ssh.service\n"}),
        (LIBC, {"cgroup": "0::/system.slice/skep-0123abcd.scope\n"}),
    ],
)
async def test_other_deleted_files_and_other_processes_do_not_count(root, monitor, file, options):
    add_process(root, 10, "program", f"{file} (deleted)", **options)

    assert await monitor.check() == []


async def test_daemon_outside_the_service_reports_nothing(root, monitor):
    add_process(root, "self", "skep", LIBC, cgroup="0::/user.slice\n")
    add_process(root, 10, "conmon", f"{LIBC} (deleted)")

    assert await monitor.check() == []


async def test_older_level_gets_no_new_warning(root):
    add_process(root, 10, "conmon", f"{LIBC} (deleted)")

    assert await LibraryMonitor(lambda: CompatibilityLevel.V0_5, root).check() == []
