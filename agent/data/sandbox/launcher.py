"""Build a sandbox and execute a program in it.

    launcher PLAN PROGRAM ARGUMENTS...

The sandbox's root is a tmpfs with mounts of the host's top-level directories and of the volume. The
program keeps root's capabilities, which it needs to copy owners, devices and extended attributes.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import stat
import sys
from contextlib import suppress
from typing import Final, TypedDict

from engine.core.id_maps import IdMaps
from skep.process import linux

VOLUME_PATH: Final = "/skep-volume"

_EXIT_NO_SANDBOX: Final = 125
_LOWEST_PRIORITY: Final = 19
_CHANNEL_FD: Final = 3
_NEW_ROOT: Final = "/tmp"  # noqa: S108 - only a mount point, in a private namespace
_PROGRAM_PATHS: Final = ("/bin", "/lib", "/lib64", "/usr", "/etc/ld.so.cache", "/dev/null")
_CLONE_TREE: Final = linux.OPEN_TREE_CLONE | os.O_CLOEXEC
_ST_NOSYMFOLLOW: Final = 0x2000


class SandboxPlan(TypedDict):
    """The arguments of `run_in_sandbox`; `id_maps` is the text of an `IdMaps`, or ""."""

    daemon_pid: int
    volume: str
    is_writable: bool
    id_maps: str
    is_isolated: bool
    is_background: bool
    target: str
    hostname: str
    files: dict[str, str]
    channel_fd: int | None


def _launch(plan: SandboxPlan, command: list[str]) -> None:
    linux.set_parent_death_signal(signal.SIGKILL)
    if os.getppid() != plan["daemon_pid"]:
        raise OSError("the daemon has exited")
    # During an upgrade, a daemon of 0.4.0 starts this launcher, and its plan lacks the key.
    if plan.get("is_background"):
        _lower_priority()
    if plan["hostname"]:
        linux.unshare(linux.CLONE_NEWUTS)
        socket.sethostname(plan["hostname"])
    program = os.path.realpath(command[0])
    if plan["is_isolated"]:
        prefix = os.path.dirname(os.path.dirname(program))  # as in /opt/rsync/bin/rsync
        _change_root(plan, [*_PROGRAM_PATHS, *([prefix] if prefix != "/" else [])])
        for path, text in plan["files"].items():
            with open(path, "x") as file:
                file.write(text)
        _isolate()
    elif plan["volume"]:
        hidden = plan["target"].split("/")[1]
        _change_root(plan, [f"/{name}" for name in os.listdir("/") if name != hidden])
        _add_mount_flags("/", linux.MS_RDONLY)
    if plan["channel_fd"] is not None:
        os.dup2(plan["channel_fd"], _CHANNEL_FD)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
        signal.signal(number, signal.SIG_DFL)
    os.execv(program, command)  # noqa: S606 - the daemon has chosen the program


def _lower_priority() -> None:
    os.setpriority(os.PRIO_PROCESS, 0, _LOWEST_PRIORITY)
    linux.set_idle_io_priority()
    # Where the kernel groups processes by session, a nice value counts only within the session.
    with suppress(OSError), open("/proc/self/autogroup", "w") as file:
        file.write(str(_LOWEST_PRIORITY))


def _change_root(plan: SandboxPlan, host_paths: list[str]) -> None:
    linux.unshare(linux.CLONE_NEWNS)
    # As a slave, the namespace does not keep the mounts of removed containers alive.
    linux.mount(None, "/", None, linux.MS_REC | linux.MS_SLAVE, None)
    # Clone all trees first, since the new root hides a part of the old one.
    trees = {
        path: linux.open_tree(linux.AT_FDCWD, path, _CLONE_TREE | linux.AT_RECURSIVE)
        for path in dict.fromkeys(host_paths)
        if os.path.exists(path)
    }
    if plan["volume"]:
        trees[plan["target"]] = _clone_volume(plan["volume"], IdMaps.from_text(plan["id_maps"]))
    linux.mount("tmpfs", _NEW_ROOT, "tmpfs", linux.MS_NOSUID | linux.MS_NODEV, "mode=755,size=1m")
    for path, tree in trees.items():
        _attach(tree, _NEW_ROOT + path)
        if plan["is_isolated"] and path != plan["target"]:
            _add_mount_flags(_NEW_ROOT + path, linux.MS_RDONLY)
    os.chroot(_NEW_ROOT)
    os.chdir("/")
    if plan["volume"]:
        flags = linux.MS_NOSYMFOLLOW | linux.MS_NODEV | linux.MS_NOSUID | linux.MS_NOEXEC
        _add_mount_flags(plan["target"], flags | (0 if plan["is_writable"] else linux.MS_RDONLY))
        if not os.statvfs(plan["target"]).f_flag & _ST_NOSYMFOLLOW:
            raise OSError("this needs Linux 5.10 or newer")
        os.chdir(plan["target"])


def _clone_volume(path: str, id_maps: IdMaps | None) -> int:
    tree = linux.open_tree(linux.AT_FDCWD, path, _CLONE_TREE)
    if id_maps is not None:
        namespace = _create_user_namespace(id_maps)
        try:
            linux.mount_setattr(tree, linux.MOUNT_ATTR_IDMAP, 0, namespace)
        except OSError as error:
            reason = "userns-remap needs Linux 5.12, and a file system with idmapped mounts"
            raise OSError(f"{reason} ({error.strerror})") from error
    return tree


def _create_user_namespace(id_maps: IdMaps) -> int:
    """Return a user namespace whose mount shows the host's ids as the containers' ids."""
    pid = os.fork()
    if not pid:
        try:
            linux.set_parent_death_signal(signal.SIGKILL)
            linux.unshare(linux.CLONE_NEWUSER)
            os.kill(os.getpid(), signal.SIGSTOP)
        finally:
            os._exit(1)
    os.waitpid(pid, os.WUNTRACED)
    for name, id_map in (("uid_map", id_maps.users), ("gid_map", id_maps.groups)):
        # A mount maps the id on disk as a namespace maps an inner id, so the maps are inverted.
        lines = "".join(f"{host} {inner} {count}\n" for inner, host, count in id_map.ranges)
        with open(f"/proc/{pid}/{name}", "w") as file:
            file.write(lines)
    namespace = os.open(f"/proc/{pid}/ns/user", os.O_RDONLY | os.O_CLOEXEC)
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    return namespace


def _attach(tree: int, target: str) -> None:
    if not os.path.exists(target):
        os.makedirs(os.path.dirname(target), exist_ok=True)
        if stat.S_ISDIR(os.fstat(tree).st_mode):
            os.mkdir(target)
        else:
            os.mknod(target)
    linux.move_mount(tree, target)
    os.close(tree)


def _add_mount_flags(path: str, flags: int) -> None:
    # A rootless daemon may not clear these flags. statvfs and mount use the same values for them.
    locked = linux.MS_RDONLY | linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC
    flags |= os.statvfs(path).f_flag & locked
    linux.mount(None, path, None, linux.MS_REMOUNT | linux.MS_BIND | flags, None)


def _isolate() -> None:
    """Continue as the first process of a PID namespace, whose other processes die with it."""
    linux.unshare(linux.CLONE_NEWPID | linux.CLONE_NEWNET)
    if pid := os.fork():
        exit_code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        os._exit(exit_code if exit_code >= 0 else 128 - exit_code)
    linux.set_parent_death_signal(signal.SIGKILL)
    os.mkdir("/proc")  # the C library sets modes through /proc/self/fd
    linux.mount("proc", "/proc", "proc", linux.MS_NOSUID | linux.MS_NODEV, "subset=pid")


if __name__ == "__main__":
    try:
        _launch(json.loads(sys.argv[1]), sys.argv[2:])
    except OSError as failure:
        sys.stderr.write(f"cannot run {sys.argv[2]} in a sandbox: {failure}\n")
        sys.exit(_EXIT_NO_SANDBOX)
