"""`skep daemon --rootless`: run the daemon under RootlessKit, and supervise it from the host.

    supervisor ── rootlesskit ─┬─ slirp4netns
                               └─ rootlesskit (pid 1) ── daemon, monitors, containers, manager

If one of these processes dies, pid 1 dies, and the kernel kills the whole pid namespace. Mounts,
links and runtime state disappear with the namespaces, so the next start behaves as if the host had
rebooted.
"""

from __future__ import annotations

import fcntl
import os
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from agent.own_program import build_command
from agent.rootless.config import SOURCE_VARIABLE, ConfigSource, locate_config, read_rootless_config
from agent.rootless.host import ROOTLESSKIT, check_file_system, check_host, reject_root, try_command
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.rootless.core.limits import NoCgroups
from engine.rootless.host_sockets import serve_request
from engine.runtime.adapters.cgroup import MOUNT, is_unified
from skep.api.errors import Conflict, Internal
from skep.process import linux

_NAMESPACE_FLAGS = (
    "--net=slirp4netns",
    "--cidr=198.51.100.0/24",  # the default, 10.0.2.0/24, is in the address pool of a swarm
    "--disable-host-loopback",
    "--slirp4netns-sandbox=auto",
    "--slirp4netns-seccomp=auto",
    "--copy-up=/etc",
    "--copy-up=/run",
    "--propagation=rslave",
    "--pidns",
    "--ipcns",  # `--ipc host` mounts an mqueue, which needs a namespace that the user owns
)
_CGROUP_FLAGS = ("--cgroupns", "--evacuate-cgroup2=daemon")

_IN_SCOPE_VARIABLE = "_SKEP_ROOTLESS_SCOPE"
_SYSTEMD_RUN = (
    *("systemd-run", "--user", "--scope", "--quiet", "--collect"),
    "--description=Skep container engine (rootless)",
    "--property=Delegate=yes",
    "--property=TasksMax=infinity",
)


def run(file: Path | None, flags: dict[str, Any], *, only_validate: bool) -> int:
    """Run the daemon until it stops, and return the exit code. Errors: SkepError."""
    reject_root()
    source = locate_config(file, flags)
    config = read_rootless_config(source)
    check_host()
    check_file_system(config.settings.data_root)
    if only_validate:
        sys.stderr.writelines(f"warning: {warning}\n" for warning in config.warnings)
        sys.stdout.write("configuration OK\n")
        return 0
    has_cgroups = _acquire_cgroup()
    if not has_cgroups and config.settings.builder.build_limits != CgroupLimits():
        raise NoCgroups("a limit for whole builds")
    if not has_cgroups and config.settings.cgroup_parent:
        raise NoCgroups("cgroup-parent")
    with lock_instance(source):
        if config.settings.data_root == source.default_data_root:
            Path(source.data_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
        address = shlex.quote(str(config.addresses[0]))
        sys.stderr.write(f"To use this daemon, run:  export DOCKER_HOST={address}\n")
        return _supervise(source, has_cgroups=has_cgroups)


@contextmanager
def lock_instance(source: ConfigSource) -> Iterator[None]:
    """Lock the pid file for the duration of the block, and write this process's pid to it.

    Errors:  Conflict if a daemon is running; Internal for any OSError, even one from the block.
    """
    try:
        for directory in (Path(source.runtime_dir), source.state_dir):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = source.state_dir / "pid"
        with path.open("a") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                pid = path.read_text().strip()
                raise Conflict(f"a rootless daemon is running (process {pid}): stop it") from None
            path.write_text(f"{os.getpid()}\n")
            try:
                yield
            finally:
                lock.truncate(0)
    except OSError as error:
        raise Internal(str(error)) from error


def _supervise(source: ConfigSource, *, has_cgroups: bool) -> int:
    state_dir = source.state_dir / "rootlesskit"
    shutil.rmtree(state_dir, ignore_errors=True)  # left behind if RootlessKit was killed
    command = [
        *("setpriv", "--pdeathsig=KILL", *ROOTLESSKIT, f"--state-dir={state_dir}"),
        *_NAMESPACE_FLAGS,
        *(_CGROUP_FLAGS if has_cgroups else ()),
        *build_command("agent.rootless.child"),
    ]
    environment = os.environ | {
        linux.ROOTLESS_VARIABLE: linux.WITH_CGROUPS if has_cgroups else linux.WITHOUT_CGROUPS,
        SOURCE_VARIABLE: msgspec.json.encode(source).decode(),
    }
    channel, child_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    # RootlessKit passes on only stdio. The new session keeps Ctrl-C from killing slirp4netns.
    with child_end:
        process = subprocess.Popen(
            command, stdin=child_end.fileno(), env=environment, start_new_session=True
        )
    with channel:
        # Until the daemon has started, a signal terminates this process and all its descendants.
        _, pidfds, _, _ = socket.recv_fds(channel, 1, 1)
        has_network = True
        if pidfds:
            for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
                signal.signal(number, lambda received, _: _send_signal(pidfds[0], received))
            has_network = _serve(channel, pidfds[0], _open_slirp4netns(process.pid))
    return 0 if process.wait() == 0 and has_network else 1


def _serve(channel: socket.socket, daemon_pidfd: int, slirp_pidfds: list[int]) -> bool:
    """Handle the daemon's requests until it exits.

    If slirp4netns dies first, stop the daemon and return False.
    """
    has_network = True
    while True:
        watched = [daemon_pidfd, channel.fileno(), *(slirp_pidfds if has_network else ())]
        ready = select.select(watched, [], [])[0]
        if daemon_pidfd in ready:
            return has_network
        if channel.fileno() not in ready:
            has_network = False
            _send_signal(daemon_pidfd, signal.SIGTERM)
            sys.stderr.write("skep daemon: stopping, because slirp4netns has exited\n")
        elif not serve_request(channel):
            return has_network


def _send_signal(pidfd: int, number: int) -> None:
    with suppress(ProcessLookupError):
        linux.pidfd_send_signal(pidfd, number)


def _open_slirp4netns(parent_pid: int) -> list[int]:
    """Return a pidfd for RootlessKit's slirp4netns child; RootlessKit does not monitor it."""
    pidfds = []
    for file in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has exited
            fields = (file / "stat").read_bytes().split()
            if fields[1] == b"(slirp4netns)" and fields[3] == b"%d" % parent_pid:
                pidfds.append(linux.pidfd_open(int(file.name)))
    return pidfds


def _acquire_cgroup() -> bool:
    """Return whether this process is the only member of a cgroup that is delegated to the user.

    If not, and systemd can provide such a cgroup, the process re-executes itself in a new scope.
    """
    is_in_scope = bool(os.environ.pop(_IN_SCOPE_VARIABLE, ""))
    if not is_unified():
        return False
    if _owns_cgroup():
        return True
    if not is_in_scope and try_command(*_SYSTEMD_RUN, "true") == "":
        os.environ[_IN_SCOPE_VARIABLE] = "1"
        command = [*_SYSTEMD_RUN, sys.executable, *sys.orig_argv[1:]]
        os.execvp(command[0], command)  # noqa: S606 - the user's own command line
    return False


def _owns_cgroup() -> bool:
    path = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
    directory = MOUNT / path
    files = (directory, directory / "cgroup.procs", directory / "cgroup.subtree_control")
    if not all(os.access(file, os.W_OK) for file in files):
        return False
    # This must be the only process in the cgroup. A terminal's cgroup is writable too, but its
    # other processes must not be moved.
    return (directory / "cgroup.procs").read_text().split() == [str(os.getpid())]
