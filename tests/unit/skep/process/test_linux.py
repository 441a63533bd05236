"""The system calls that some builds of Python lack."""

import fcntl
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from skep.process import linux

ROOT = Path(__file__).parents[4]


def test_pidfd_signals_and_reaps_a_child():
    with subprocess.Popen(["sleep", "600"]) as child:
        pidfd = linux.pidfd_open(child.pid)
        linux.pidfd_send_signal(pidfd, signal.SIGKILL)

        assert os.waitid(linux.P_PIDFD, pidfd, os.WEXITED).si_status == signal.SIGKILL
        assert not os.get_inheritable(pidfd)
        with pytest.raises(ProcessLookupError):
            linux.pidfd_send_signal(pidfd, signal.SIGKILL)
        os.close(pidfd)


def test_sealed_memory_file_cannot_change():
    descriptor = linux.memfd_create("test", linux.MFD_CLOEXEC | linux.MFD_ALLOW_SEALING)
    with os.fdopen(descriptor, "r+b", buffering=0) as file:
        file.write(b"text")
        fcntl.fcntl(file, linux.F_ADD_SEALS, linux.F_SEAL_WRITE | linux.F_SEAL_SHRINK)

        with pytest.raises(PermissionError):
            file.write(b"more")
        with pytest.raises(PermissionError):
            file.truncate(0)
        assert os.pread(descriptor, 8, 0) == b"text"


def test_source_uses_no_call_that_portable_pythons_lack():
    optional = re.compile(
        r"\b(?:os|signal|fcntl)\."
        r"(?:pidfd_|memfd_|MFD_|P_PIDFD|F_\w*SEAL|copy_file_range|getrandom|RWF_)"
    )
    packages = [marker.parent for marker in ROOT.glob("*/DESIGN.md")]

    uses = [
        f"{path.relative_to(ROOT)}: {name}"
        for package in packages
        for path in package.rglob("*.py")
        for name in optional.findall(path.read_text())
    ]

    assert ROOT / "engine" in packages
    assert uses == []
