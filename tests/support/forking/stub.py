"""Have a fork server run a command, pass signals on to it, and end as it ends.

    python -IS stub.py SOCKET REPORT_FD COMMAND...

The program's PID is written to REPORT_FD, unless that is `-`. If the server refuses, the stub
writes 0 and executes the command. It imports few modules, to start quickly.
"""

import _signal
import _socket
import ctypes
import marshal
import os
import sys

PROGRAM_FD = 0
"""The descriptor at which the stub keeps a pidfd of the program."""

# conda-forge's Python does not wrap these calls.
_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN = 424, 434
_syscall = ctypes.CDLL(None).syscall


def _list_inherited_fds(report_fd):
    names = os.listdir("/proc/self/fd")  # one is the listing's own, which is closed by now
    return [int(n) for n in names if n != report_fd and os.path.lexists(f"/proc/self/fd/{n}")]


def _request_fork(server, path, command, fds):
    """Return the PID of the forked program, or None if the server has not started it."""
    rights = b"".join(fd.to_bytes(4, sys.byteorder) for fd in fds)
    request = marshal.dumps((os.getpid(), command, dict(os.environ), fds))
    try:
        server.connect(path)
        server.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, rights)])
        reply = server.recv(64).split()
    except OSError:
        return None
    return int(reply[1]) if reply[:1] == [b"started"] else None


def _report(fd, pid):
    if fd != "-":
        os.write(int(fd), b"%d\n" % pid)
        os.close(int(fd))


def _send_signal(number, _frame=None):
    _syscall(_SYS_PIDFD_SEND_SIGNAL, PROGRAM_FD, number, None, 0)  # it may have ended


def _exit_with(code):
    if code < 0:
        import resource  # noqa: PLC0415 - rarely needed

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        if -code != _signal.SIGKILL:
            _signal.signal(-code, _signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)


def _main(path, report_fd, *command):
    fds = _list_inherited_fds(report_fd)
    server = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
    pid = _request_fork(server, path, command, fds)
    if pid is None:
        _report(report_fd, 0)
        os.execv(command[0], command)
    for fd in fds:
        os.close(fd)  # a pipe must end with the program
    os.dup2(_syscall(_SYS_PIDFD_OPEN, pid, 0), PROGRAM_FD)
    for number in (_signal.SIGTERM, _signal.SIGINT, _signal.SIGHUP):
        _signal.signal(number, _send_signal)
    server.send(b"run")
    _report(report_fd, pid)
    reply = server.recv(64).split()
    if not reply:  # the server has died
        _send_signal(_signal.SIGKILL)
    _exit_with(int(reply[1]) if reply else -_signal.SIGKILL)


if __name__ == "__main__":
    _main(*sys.argv[1:])
