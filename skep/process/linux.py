"""Linux system calls that Python 3.11 does not wrap. No other module loads libc.

It also wraps the calls missing from Python builds that target old systems, such as conda-forge's.

Each function is named after its man page, and raises OSError if the call fails. Worker processes
import this module, so it imports only `ctypes` and `os`.
"""

from __future__ import annotations

import ctypes
import os

TYPE_CHECKING = False  # importing typing costs milliseconds
if TYPE_CHECKING:
    StrPath = str | os.PathLike[str]

# `skep daemon --rootless` sets this variable, so that worker processes know the mode as well.
ROOTLESS_VARIABLE = "_SKEP_ROOTLESS"
WITH_CGROUPS, WITHOUT_CGROUPS = "cgroups", "no-cgroups"
IS_ROOTLESS = ROOTLESS_VARIABLE in os.environ
HAS_CGROUPS = os.environ.get(ROOTLESS_VARIABLE) != WITHOUT_CGROUPS
# A user namespace may not write `trusted.*` attributes. `userxattr` turns off metacopy and
# redirect_dir, and some kernels reject it if those options are given too.
ROOTLESS_OVERLAY_OPTIONS = ",userxattr,index=off"

CLONE_FS = 0x200
CLONE_NEWNS = 0x20000
CLONE_NEWUTS = 0x4000000
CLONE_NEWUSER = 0x10000000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000

MS_RDONLY = 0x1
MS_NOSUID = 0x2
MS_NODEV = 0x4
MS_NOEXEC = 0x8
MS_REMOUNT = 0x20
MS_NOSYMFOLLOW = 0x100
MS_BIND = 0x1000
MS_REC = 0x4000
MS_PRIVATE = 0x40000
MS_SLAVE = 0x80000
MS_SHARED = 0x100000

MNT_DETACH = 0x2
UMOUNT_NOFOLLOW = 0x8

AT_FDCWD = -100
AT_SYMLINK_NOFOLLOW = 0x100
AT_EMPTY_PATH = 0x1000
AT_RECURSIVE = 0x8000
MOUNT_ATTR_RDONLY = 0x1
MOUNT_ATTR_IDMAP = 0x100000
OPEN_TREE_CLONE = 0x1
MOVE_MOUNT_F_EMPTY_PATH = 0x4
MOVE_MOUNT_T_SYMLINKS = 0x10

RESOLVE_NO_MAGICLINKS = 0x2
RESOLVE_NO_SYMLINKS = 0x4
RESOLVE_BENEATH = 0x8
RESOLVE_IN_ROOT = 0x10

MFD_CLOEXEC = 0x1
MFD_ALLOW_SEALING = 0x2
F_ADD_SEALS = 1033
F_SEAL_SEAL = 0x1
F_SEAL_SHRINK = 0x2
F_SEAL_GROW = 0x4
F_SEAL_WRITE = 0x8

P_PIDFD = 3

_PR_SET_PDEATHSIG = 1
_FALLOC_FL_KEEP_SIZE, _FALLOC_FL_PUNCH_HOLE = 0x1, 0x2
_IS_X86_64 = os.uname().machine == "x86_64"
_SYS_PIVOT_ROOT = 155 if _IS_X86_64 else 41
_SYS_OPEN_TREE, _SYS_MOVE_MOUNT, _SYS_OPENAT2 = 428, 429, 437  # the same on every architecture
_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN, _SYS_MOUNT_SETATTR = 424, 434, 442
_SYS_IOPRIO_SET = 251 if _IS_X86_64 else 30
_IOPRIO_WHO_PROCESS, _IOPRIO_IDLE = 1, 3 << 13
_TMPFS_MAGIC = 0x01021994
_SYS_PIDFD_GETFD = 438
_SYS_X32_GETPID = 0x40000000 + 39

_libc = ctypes.CDLL(None, use_errno=True)
_libc.mount.argtypes = (
    ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_ulong, ctypes.c_char_p,
)  # fmt: skip
_libc.inotify_add_watch.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_uint32)


class _OpenHow(ctypes.Structure):
    _fields_ = (
        ("flags", ctypes.c_uint64),
        ("mode", ctypes.c_uint64),
        ("resolve", ctypes.c_uint64),
    )


def mount(
    source: str | None, target: StrPath, fstype: str | None, flags: int, data: str | None
) -> None:
    """Mount a file system. EINVAL may mean that `data` exceeds a page."""
    arguments = _encode(source), _encode(target), _encode(fstype), flags, _encode(data)
    _check(_libc.mount(*arguments), target)


def umount2(target: StrPath, flags: int) -> None:
    """Unmount the topmost file system at `target`."""
    _check(_libc.umount2(os.fsencode(target), flags), target)


def open_tree(dir_fd: int, path: str, flags: int) -> int:
    """Return a file descriptor for a mount, or with OPEN_TREE_CLONE for a detached copy of it."""
    return _check(_syscall(_SYS_OPEN_TREE, dir_fd, os.fsencode(path), flags), path)


def move_mount(mount_fd: int, target: str, flags: int = 0) -> None:
    """Attach a mount from `open_tree` at `target`."""
    flags |= MOVE_MOUNT_F_EMPTY_PATH
    _check(_syscall(_SYS_MOVE_MOUNT, mount_fd, b"", AT_FDCWD, os.fsencode(target), flags), target)


def mount_setattr(mount_fd: int, attributes: int, propagation: int, userns_fd: int = 0) -> None:
    """Set attributes and the propagation of a mount and its submounts (Linux 5.12)."""
    values = (ctypes.c_uint64 * 4)(attributes, 0, propagation, userns_fd)
    size, flags = ctypes.c_size_t(ctypes.sizeof(values)), AT_EMPTY_PATH | AT_RECURSIVE
    _check(_syscall(_SYS_MOUNT_SETATTR, mount_fd, b"", flags, values, size), "mount_setattr")


def pivot_root(new_root: str, put_old: str) -> None:
    """Change the root mount of the calling thread's mount namespace."""
    _check(_syscall(_SYS_PIVOT_ROOT, os.fsencode(new_root), os.fsencode(put_old)), "pivot_root")


def unshare(flags: int) -> None:
    """Move the calling thread into new namespaces."""
    _check(_libc.unshare(flags), "unshare")


def setns(fd: int, nstype: int) -> None:
    """Move the calling thread into an existing namespace."""
    _check(_libc.setns(fd, nstype), "setns")


def set_parent_death_signal(number: int) -> None:
    """Have the kernel send a signal to this process when the thread that started it exits."""
    _check(_libc.prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(number)), "prctl")


def openat2(dir_fd: int, path: str, flags: int, resolve: int) -> int:
    """Open an existing path under the RESOLVE_* rules. Errors: also ValueError for a NUL."""
    if "\0" in path:
        raise ValueError("a path cannot contain a NUL character")
    how = _OpenHow(flags, 0, resolve)
    size = ctypes.c_size_t(ctypes.sizeof(how))
    return _check(_syscall(_SYS_OPENAT2, dir_fd, os.fsencode(path), ctypes.byref(how), size), path)


def memfd_create(name: str, flags: int = MFD_CLOEXEC) -> int:
    """Return the descriptor of a new file in memory."""
    return _check(_libc.memfd_create(os.fsencode(name), flags), "memfd_create")


def pidfd_open(pid: int) -> int:
    """Return a close-on-exec pidfd for a process."""
    return _check(_syscall(_SYS_PIDFD_OPEN, pid, 0), "pidfd_open")


def pidfd_getfd(pidfd: int, target_fd: int) -> int:
    """Return a close-on-exec copy of a descriptor of the process that a pidfd refers to."""
    return _check(_syscall(_SYS_PIDFD_GETFD, pidfd, target_fd, 0), "pidfd_getfd")


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process that a pidfd refers to."""
    _check(_syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, None, 0), "pidfd_send_signal")


def syncfs(directory: StrPath) -> None:
    """Flush the whole file system that holds `directory` to disk."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        _check(_libc.syncfs(descriptor), directory)
    finally:
        os.close(descriptor)


def is_tmpfs(path: StrPath) -> bool:
    """Return whether a path is on a tmpfs."""
    fields = (ctypes.c_long * 32)()  # a `struct statfs`, which begins with the type
    _check(_libc.statfs(_encode(path), fields), path)
    return bool(fields[0] == _TMPFS_MAGIC)


def set_idle_io_priority() -> None:
    """Put this thread, and its future children, into the idle class of the I/O scheduler."""
    _check(_syscall(_SYS_IOPRIO_SET, _IOPRIO_WHO_PROCESS, 0, _IOPRIO_IDLE), "ioprio_set")


def punch_hole(fd: int, offset: int, length: int) -> None:
    """Free a range of a file with `fallocate`; it then reads as zeros."""
    mode = _FALLOC_FL_KEEP_SIZE | _FALLOC_FL_PUNCH_HOLE
    _check(_libc.fallocate(fd, mode, ctypes.c_int64(offset), ctypes.c_int64(length)), "fallocate")


def inotify_init1(flags: int) -> int:
    """Return the descriptor of a new inotify instance."""
    return _check(_libc.inotify_init1(flags), "inotify_init1")


def inotify_add_watch(fd: int, path: StrPath, mask: int) -> int:
    """Watch a path, and return the watch descriptor."""
    return _check(_libc.inotify_add_watch(fd, os.fsencode(path), mask), path)


def inotify_rm_watch(fd: int, watch: int) -> None:
    """Remove a watch."""
    _check(_libc.inotify_rm_watch(fd, watch), "inotify_rm_watch")


def mallopt(parameter: int, value: int) -> None:
    """Tune glibc's allocator; do nothing with a C library that lacks the function."""
    if hasattr(_libc, "mallopt"):
        _libc.mallopt(parameter, value)


def malloc_trim() -> None:
    """Return the allocator's free pages to the kernel, if the C library has the function."""
    if hasattr(_libc, "malloc_trim"):
        _libc.malloc_trim(ctypes.c_size_t(0))


def has_x32_abi() -> bool:
    """Return whether the kernel supports the x32 ABI, by calling getpid through it."""
    return _IS_X86_64 and _syscall(_SYS_X32_GETPID) == os.getpid()


def _syscall(number: int, *arguments: object) -> int:
    return int(_libc.syscall(ctypes.c_long(number), *arguments))


def _encode(text: StrPath | None) -> bytes | None:
    return None if text is None else os.fsencode(text)


def _check(result: int, filename: StrPath) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), os.fspath(filename))
    return result
