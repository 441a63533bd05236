"""Stop a manually started daemon, so that the systemd service can replace it.

The package runs `python -m agent.cli.take_over` when it is installed. Containers keep running.
"""

from __future__ import annotations

import errno
import os
import select
import signal
import socket
import struct
import sys
from contextlib import suppress
from pathlib import Path

from skep.process import linux

_SOCKET = Path("/run/skep.sock")
_TIMEOUT_S = 60.0
_UCRED = struct.Struct("3i")  # pid, uid, gid: unix(7), SO_PEERCRED


def main() -> int:
    """Stop the daemon gracefully; return 1 if it does not exit in time."""
    pid = get_listener_pid(_SOCKET)
    if not _is_started_manually(pid):
        return 0
    sys.stdout.write(f"Stopping the daemon that was started by hand, process {pid}.\n")
    with suppress(ProcessLookupError):
        pidfd = linux.pidfd_open(pid)
        try:
            linux.pidfd_send_signal(pidfd, signal.SIGTERM)
            if not select.select([pidfd], [], [], _TIMEOUT_S)[0]:
                sys.stderr.write(f"Process {pid} does not exit.\n")
                return 1
        finally:
            os.close(pidfd)
    return 0


def is_listening(path: Path) -> bool:
    """Return whether a socket has a listener; a killed daemon leaves only the file."""
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) not in {errno.ENOENT, errno.ECONNREFUSED}


def get_listener_pid(path: Path) -> int:
    """Return the pid of the process that listens on a socket; 0 if there is no listener."""
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(str(path))
        except OSError:
            return 0
        credentials = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
    pid: int = _UCRED.unpack(credentials)[0]
    return pid


def _is_started_manually(pid: int) -> bool:
    """Return whether a process is a Skep daemon outside the systemd service."""
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        cgroups = Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False
    return b"daemon" in arguments and "/skep.service" not in cgroups


if __name__ == "__main__":
    sys.exit(main())
