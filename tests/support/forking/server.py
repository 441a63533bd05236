"""Import the daemon or the manager once, and fork it for each stub.

    python -m tests.support.forking.server PROGRAM LISTENER_FD MANAGER_SOCKET

The server imports at its first connection, so an unused one costs little. It ends when its
standard input and all its children have ended.
"""

from __future__ import annotations

import fcntl
import gc
import importlib
import marshal
import os
import runpy
import select
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path

from skep.process import linux
from tests.support.forking.inherit import Unusual, inherit_state

MODULES = {
    "agent": ("skep.client.main", "agent.cli.daemon_command", "agent.daemon", "agent.swarm_wiring"),
    "manager": ("manager.wiring",),
}
_SERVER_VARIABLE = "SKEP_TEST_FORK_SERVER"
# Shells, pytest and the daemon set these, and no import reads them. All others must be equal.
_FREE_VARIABLES = {
    "_", "PWD", "OLDPWD", "SHLVL", "PYTEST_CURRENT_TEST",
    "SKEP_EXEC_ROOT", "GRPC_ENABLE_FORK_SUPPORT", _SERVER_VARIABLE,
}  # fmt: skip
_MAX_REQUEST_BYTES = 1 << 20
_MAX_FDS = 253  # of one message


def select_fixed_variables(environment) -> frozenset[tuple[str, str]]:
    """Return the variables on which an import may depend."""
    return frozenset(item for item in environment.items() if item[0] not in _FREE_VARIABLES)


def import_program(program: str) -> None:
    """Import a program's modules as the program does."""
    if program == "manager":
        os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    gc.disable()
    for name in MODULES[program]:
        importlib.import_module(name)
    gc.freeze()
    gc.enable()
    # Neither survives a fork.
    assert len(os.listdir("/proc/self/task")) == 1, "an import has started a thread"
    assert "grpc" not in sys.modules


def _serve(program: str, listener: socket.socket) -> socket.socket:
    """Fork for each connection. Only a child returns, with its connection."""
    if 0 in select.select([0, listener], [], [])[0]:
        sys.exit()
    import_program(program)
    connections: dict[int, socket.socket] = {}  # by the child's pidfd
    poller = select.poll()
    poller.register(0, select.POLLIN)
    poller.register(listener, select.POLLIN)
    while listener.fileno() >= 0 or connections:
        fd = poller.poll()[0][0]
        if fd == 0:
            poller.unregister(0)
            poller.unregister(listener)
            listener.close()
        elif fd == listener.fileno():
            connection = listener.accept()[0]
            if not (pid := os.fork()):
                listener.close()
                for pidfd, other in connections.items():
                    os.close(pidfd)
                    other.close()
                return connection
            connections[pidfd := linux.pidfd_open(pid)] = connection
            poller.register(pidfd, select.POLLIN)
            poller.register(connection, select.POLLHUP)
        elif fd in connections:
            _report_exit(fd, connections.pop(fd), poller)
        else:  # the stub was killed in place of the program
            poller.unregister(fd)
            (pidfd,) = (pidfd for pidfd, other in connections.items() if other.fileno() == fd)
            with suppress(ProcessLookupError):
                linux.pidfd_send_signal(pidfd, signal.SIGKILL)
    sys.exit()


def _report_exit(pidfd: int, connection: socket.socket, poller) -> None:
    result = os.waitid(linux.P_PIDFD, pidfd, os.WEXITED)
    code = result.si_status if result.si_code == os.CLD_EXITED else -result.si_status
    with suppress(OSError):
        connection.send(b"exited %d" % code)
    with suppress(KeyError):
        poller.unregister(connection)
    poller.unregister(pidfd)
    connection.close()
    os.close(pidfd)


def _replace_stub(connection: socket.socket, program: str, variables, manager_socket: str) -> None:
    """Take over the stub's command and state.

    Errors:  any, upon which the child ends and the stub executes the command.
    """
    request, fds, *_ = socket.recv_fds(connection, _MAX_REQUEST_BYTES, _MAX_FDS)
    if not request:  # the launcher only waits for the imports
        os._exit(0)
    stub, command, environment, numbers = marshal.loads(request)
    if select_fixed_variables(environment) != variables or any(map(os.isatty, fds)):
        raise Unusual
    if program == "agent":
        environment["PATH"] = f"{Path(__file__).with_name('bin')}:{environment['PATH']}"
        environment[_SERVER_VARIABLE] = manager_socket
    if not {0, 1, 2} <= set(numbers):
        raise Unusual
    inherit_state(stub, command, environment)
    fds = {
        number: _move_fd(fd, above=max(numbers)) for number, fd in zip(numbers, fds, strict=True)
    }
    sys.orig_argv = list(command)
    sys.argv = list(command[command.index(program) :])
    connection.send(b"started %d" % os.getpid())
    if not connection.recv(8):  # until the stub has a pidfd, this PID must stay in use
        raise Unusual
    connection.close()
    for number, fd in fds.items():
        os.dup2(fd, number)
        os.close(fd)


def _move_fd(fd: int, above: int) -> int:
    moved = fcntl.fcntl(fd, fcntl.F_DUPFD, above + 1)
    os.close(fd)
    return moved


def _main(program: str, listener_fd: str, manager_socket: str) -> None:
    variables = select_fixed_variables(os.environ)
    connection = _serve(program, socket.socket(fileno=int(listener_fd)))
    _replace_stub(connection, program, variables, manager_socket)
    runpy.run_module(program, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _main(*sys.argv[1:])
