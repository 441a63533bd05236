"""End a daemon that somebody started by hand, so that the service can take its place.

`python -m agent.cli.take_over` is called when the package is installed. Containers run on.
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

_SOCKET = Path("/run/skep.sock")
_LIMIT_S = 60.0
_CREDENTIALS = struct.Struct("3i")  # pid, uid, gid: unix(7), SO_PEERCRED


def main() -> int:
    """End it in order; return 1 where it does not end."""
    pid = listener_pid(_SOCKET)
    if not _is_started_by_hand(pid):
        return 0
    sys.stdout.write(f"Ending the daemon that somebody started by hand, process {pid}.\n")
    with suppress(ProcessLookupError):
        descriptor = os.pidfd_open(pid)
        try:
            signal.pidfd_send_signal(descriptor, signal.SIGTERM)
            if not select.select([descriptor], [], [], _LIMIT_S)[0]:
                sys.stderr.write(f"Process {pid} does not end.\n")
                return 1
        finally:
            os.close(descriptor)
    return 0


def is_listening(path: Path) -> bool:
    """Return whether a socket has a listener; a killed daemon leaves only the file."""
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) not in {errno.ENOENT, errno.ECONNREFUSED}


def listener_pid(path: Path) -> int:
    """Return the process that listens on a socket, 0 if none does."""
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(str(path))
        except OSError:
            return 0
        raw = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid: int = _CREDENTIALS.unpack(raw)[0]
    return pid


def _is_started_by_hand(pid: int) -> bool:
    """Return whether a process is a daemon of Skep outside of the service."""
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        groups = Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False
    return b"daemon" in words and "/skep.service" not in groups


if __name__ == "__main__":
    sys.exit(main())
