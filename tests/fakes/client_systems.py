r"""Windows and macOS, as Skep's modules see them. Use `simulate` first, in a process of its own.

Only Skep gets the changed modules, since Python's own library must keep running on Linux. On
Windows, `C:\tmp\file` stands for `/tmp/file`. tests/clients/test_windows.py compares the names
below with those of a real Python for Windows.
"""

# ruff: noqa: SIM905 - a text of names is shorter than their list
import builtins
import enum
import io
import ntpath
import os
import pathlib
import select
import signal
import socket
import stat
import sys
import types

WINDOWS_MISSING_MODULES = ("fcntl", "grp", "pty", "pwd", "resource", "syslog", "termios", "tty")
WINDOWS_NAMES = {
    "os": """
        DirEntry F_OK O_APPEND O_CREAT O_EXCL O_RDONLY O_RDWR O_TRUNC O_WRONLY PathLike R_OK
        SEEK_CUR SEEK_END SEEK_SET W_OK X_OK access altsep chdir chmod close cpu_count curdir
        devnull dup dup2 environ fdopen fsdecode fsencode fspath fstat fsync get_exec_path
        get_terminal_size getcwd getenv getpid isatty kill linesep listdir lseek lstat makedirs
        mkdir name open pardir path pathsep pipe read readlink remove rename replace rmdir scandir
        sep stat stat_result strerror terminal_size umask unlink urandom utime walk write
    """.split(),
    "select": ["select"],
    "signal": "SIG_DFL SIG_IGN Signals default_int_handler getsignal raise_signal signal".split(),
}
WINDOWS_SIGNALS = {
    "SIGINT": 2, "SIGILL": 4, "SIGFPE": 8, "SIGSEGV": 11, "SIGTERM": 15, "SIGBREAK": 21,
    "SIGABRT": 22,
}  # fmt: skip
_MACOS_SIGNALS = {
    f"SIG{name}": number
    for number, name in enumerate(
        """
        HUP INT QUIT ILL TRAP ABRT EMT FPE KILL BUS SEGV SYS PIPE ALRM TERM URG STOP TSTP CONT CHLD
        TTIN TTOU IO XCPU XFSZ VTALRM PROF WINCH INFO USR1 USR2
        """.split(),
        1,
    )
}
# Prefixes of names.
_ONLY_ON_LINUX = (
    "AF_NETLINK", "AF_PACKET", "CLONE_", "EPOLL", "MFD_", "O_DIRECT", "O_NOATIME", "O_PATH",
    "O_TMPFILE", "SOCK_CLOEXEC", "SO_MARK", "SO_PEERCRED", "TCP_CORK", "TCP_KEEPIDLE",
    "TCP_QUICKACK", "TCP_USER_TIMEOUT", "copy_file_range", "epoll", "eventfd", "fdatasync",
    "getrandom", "getxattr", "listxattr", "memfd_create", "pidfd_", "pipe2", "posix_fa",
    "sched_getaffinity", "setns", "setxattr", "splice", "unshare",
)  # fmt: skip


def simulate(platform):
    """Let Skep's modules see this value of `sys.platform`, and that system's modules."""
    modules = {"win32": _create_windows_modules, "darwin": _create_macos_modules}[platform]()
    modules["sys"] = _copy_module(sys, lambda _: False, platform=platform)
    modules["sys"].__getattr__ = lambda name: getattr(sys, name)  # the streams may be replaced
    modules["os"].strerror = lambda number: f"error {number} of {platform}"
    real_import = builtins.__import__

    def import_for_skep(name, importer=None, *arguments, **options):
        if name in modules and (importer or {}).get("__name__", "").startswith("skep."):
            if modules[name] is None:
                raise ModuleNotFoundError(f"No module named {name!r}")
            return modules[name]
        return real_import(name, importer, *arguments, **options)

    builtins.__import__ = import_for_skep


def _copy_module(module, is_kept, **additions):
    copy = types.ModuleType(module.__name__)
    vars(copy).update({k: v for k, v in vars(module).items() if is_kept(k)}, **additions)
    return copy


def _is_portable(name):
    return not name.startswith(_ONLY_ON_LINUX)


def _create_signal_module(numbers):
    signals = enum.IntEnum("Signals", numbers)
    is_kept = WINDOWS_NAMES["signal"].__contains__
    return _copy_module(signal, is_kept, Signals=signals, **signals.__members__)


def _create_macos_modules():
    modules = {m.__name__: _copy_module(m, _is_portable) for m in (os, select, socket)}
    return {**modules, "signal": _create_signal_module(_MACOS_SIGNALS)}


def _create_windows_modules():
    _accept_windows_paths()
    sys.stdout.reconfigure(encoding="cp1252", newline="\r\n")  # as for a file or a pipe
    path = _copy_module(
        ntpath,
        lambda _: True,
        abspath=lambda name: ntpath.normpath(_WindowsPath(name).absolute()),
        realpath=lambda name: str(_WindowsPath(name).resolve()),
    )
    rules = {"name": "nt", "sep": "\\", "altsep": "/", "pathsep": ";", "linesep": "\r\n"}
    return {
        **dict.fromkeys(WINDOWS_MISSING_MODULES),
        "os": _copy_module(
            os,
            WINDOWS_NAMES["os"].__contains__,
            **rules,
            path=path,
            getcwd=lambda: str(_WindowsPath.cwd()),
        ),
        "pathlib": _copy_module(
            pathlib, lambda _: True, Path=_WindowsPath, PurePath=pathlib.PureWindowsPath
        ),
        "select": _copy_module(select, WINDOWS_NAMES["select"].__contains__),
        "signal": _create_signal_module(WINDOWS_SIGNALS),
        "socket": _copy_module(socket, lambda name: _is_portable(name) and name != "AF_UNIX"),
    }


def _to_linux(path):
    text = os.fspath(path) if isinstance(path, os.PathLike) else path
    return text.rpartition("C:")[2].replace("\\", "/") if isinstance(text, str) else path


def _accept_windows_paths():
    def wrap(function, count=1):
        def call(*arguments, **options):
            return function(*map(_to_linux, arguments[:count]), *arguments[count:], **options)

        return call

    builtins.open = io.open = wrap(io.open)
    os.replace = wrap(os.replace, 2)
    for name in ("access", "listdir", "lstat", "mkdir", "open", "scandir", "stat", "unlink"):
        setattr(os, name, wrap(getattr(os, name)))


def _from_linux(result):
    if isinstance(result, pathlib.PosixPath):
        return _WindowsPath(f"C:{result}" if result.is_absolute() else result)
    if isinstance(result, os.stat_result):  # without owners and permissions
        mode = stat.S_IFMT(result.st_mode) | (0o777 if stat.S_ISDIR(result.st_mode) else 0o666)
        times = {"st_mtime_ns": result.st_mtime_ns}
        return os.stat_result((mode, *result[1:4], 0, 0, *result[6:]), times)
    return map(_from_linux, result) if isinstance(result, types.GeneratorType | map) else result


class _WindowsPath(pathlib.PureWindowsPath):
    """A path with the rules of Windows, to a file of this machine."""

    @classmethod
    def cwd(cls):
        return _from_linux(pathlib.Path.cwd())

    def __getattr__(self, name):
        if name.startswith("_"):
            raise AttributeError(name)
        method = getattr(pathlib.Path(_to_linux(self)), name)
        return lambda *arguments, **options: _from_linux(method(*arguments, **options))
