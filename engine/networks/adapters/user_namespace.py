"""Create user namespaces with their network namespaces, kept alive by bind mounts.

A multithreaded process can neither create nor enter a user namespace, so a short-lived helper does
it. unshare(1) creates the namespaces and execs cat(1), which echoes a line to signal readiness. The
helper exits when its stdin is closed, so it cannot outlive the daemon.
"""

from __future__ import annotations

import errno
import os
import select
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from engine.networks.adapters.netns import pin_namespace, unpin_namespace
from engine.networks.ports.network import UserNamespace

_TIMEOUT_S = 10.0


def create_namespaces(netns_path: Path, userns_path: Path, owner: UserNamespace) -> None:
    """Create a network namespace owned by a user namespace, and mount it at `netns_path`.

    If `owner.path` is set, that user namespace is used. Otherwise a new user namespace is created
    and mounted at `userns_path`.
    Errors:  OSError; no mount is left behind.
    """
    command = ["unshare", "--net", "cat"]
    if owner.path:
        command = ["nsenter", f"--user={owner.path}", *command]
    else:
        command.insert(1, "--user")
    with _run_helper(command) as pid:
        if owner.path:
            pin_namespace(f"/proc/{pid}/ns/net", netns_path)
            return
        _write_id_map(f"/proc/{pid}/uid_map", owner.ids.users.to_proc_format())
        _write_id_map(f"/proc/{pid}/gid_map", owner.ids.groups.to_proc_format())
        pin_namespace(f"/proc/{pid}/ns/user", userns_path)
        try:
            pin_namespace(f"/proc/{pid}/ns/net", netns_path)
        except OSError:
            unpin_namespace(userns_path)
            raise


@contextmanager
def _run_helper(command: list[str]) -> Iterator[int]:
    """Run a command that execs `cat`, wait until it echoes a line, and yield its pid."""
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdin is not None
        try:
            process.stdin.write(b"\n")
            process.stdin.flush()
            if not _has_started(process):
                process.kill()
                raise OSError(errno.EPERM, _read_stderr(process))
            yield process.pid
        finally:
            process.stdin.close()


def _has_started(process: subprocess.Popen[bytes]) -> bool:
    assert process.stdout is not None
    poller = select.poll()  # select(2) cannot watch descriptors above 1023
    poller.register(process.stdout, select.POLLIN)
    ready = poller.poll(_TIMEOUT_S * 1000)
    return bool(ready) and bool(os.read(process.stdout.fileno(), 1))


def _read_stderr(process: subprocess.Popen[bytes]) -> str:
    assert process.stderr is not None
    stderr = process.stderr.read(1000).decode(errors="replace").strip()
    return stderr or "the process that creates the user namespace does not answer"


def _write_id_map(path: str, text: str) -> None:
    # An ID map can be written only once, and must be written in a single write(2).
    descriptor = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(descriptor, text.encode())
    finally:
        os.close(descriptor)
