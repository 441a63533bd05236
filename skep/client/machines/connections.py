"""Log in to machines and become root, with one connection to each and one question for sudo."""

from __future__ import annotations

import argparse
import os
import shutil
import socket
import sys
import tempfile
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol, Self

from skep.api.errors import Forbidden, InvalidArgument, Unauthenticated, Unsupported
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.facts import Login
from skep.client.machines.core.ssh_protocol import SUDO, SUDO_WITH_PASSWORD, explain_sudo_failure
from skep.client.machines.machine import Machine

if TYPE_CHECKING:
    from skep.client.machines.ssh import SshMachine
from skep.client.output.terminal import print_error

_LOGIN_TIMEOUT_S: Final = 300.0  # ssh may ask about a host key, or for a passphrase
_LOCAL_TIMEOUT_S: Final = 10.0
_MAX_PASSWORD_ATTEMPTS: Final = 3
_MAX_PASSWORD_BYTES: Final = 1024
_OPTIONS: Final = (
    "ConnectTimeout=20",
    "ServerAliveInterval=10",
    "ServerAliveCountMax=6",
    "RemoteCommand=none",
    "ClearAllForwardings=yes",
)
_DESCRIBE_LOGIN: Final = 'id -u; id -un; echo "$SSH_CONNECTION"; command -v sudo || echo'


class Connector(Protocol):
    """Opens machines."""

    def open(self, destination: Destination) -> Machine:
        """Return a machine on which scripts run as root.

        Errors:  Unavailable; Unauthenticated for a host key, a login or a password; Forbidden if
                 the user cannot become root.
        """


def add_ssh_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that `SshConnections` reads."""
    parser.add_argument(
        "--sudo-password-file",
        type=Path,
        metavar="FILE",
        help="read the password for sudo from this file, instead of asking for it",
    )


class SshConnections:
    """See Connector. As a context manager, it closes all connections at the end."""

    def __init__(self, password_file: Path | None = None) -> None:
        self._password_file = password_file
        self._password: str | None = None
        self._machines: dict[Destination, SshMachine] = {}
        self._shared_commands: list[list[str]] = []
        self._socket_dir = ""
        self._lock = threading.Lock()  # the questions of ssh and sudo share one terminal

    def __enter__(self) -> Self:
        if sys.platform != "win32":  # its ssh cannot share a connection
            # A socket's path has at most 104 bytes, of which macOS's own directory takes half.
            short_dir = "/tmp" if os.access("/tmp", os.W_OK) else None  # noqa: S108
            self._socket_dir = tempfile.mkdtemp(prefix="skep-ssh-", dir=short_dir)
        return self

    def __exit__(self, *_: object) -> None:
        for machine in self._machines.values():
            machine.api.close()
        for command in self._shared_commands:
            _run_locally([command[0], "-O", "exit", *command[1:]])
        if self._socket_dir:
            shutil.rmtree(self._socket_dir, ignore_errors=True)

    def open(self, destination: Destination) -> Machine:
        """See Connector."""
        with self._lock:
            if destination not in self._machines:
                self._machines[destination] = self._log_in(destination)
            return self._machines[destination]

    def _log_in(self, destination: Destination) -> SshMachine:
        from skep.client.machines.ssh import SshMachine  # noqa: PLC0415 - it imports subprocess

        if shutil.which("ssh") is None:
            raise Unsupported("this command needs the program ssh: install OpenSSH's client")
        command = self._build_command(destination)
        machine = SshMachine(destination, command)
        output = machine.run(_DESCRIBE_LOGIN, timeout_s=_LOGIN_TIMEOUT_S).stdout
        uid, user, connection, sudo, *_ = output.split("\n")
        server_ip = "".join(connection.split()[2:3])
        machine.login = Login(
            user=user,
            dialled_ips=_resolve_host(command),
            server_ip=server_ip,
            has_noisy_profile=machine.has_noisy_profile,
        )
        if uid != "0":
            if not sudo:
                raise Forbidden(f"{destination} has no sudo: install it there, or log in as root")
            self._become_root(machine)
        return machine

    def _build_command(self, destination: Destination) -> list[str]:
        options = list(_OPTIONS)
        if self._socket_dir:
            path = os.path.join(self._socket_dir, str(len(self._shared_commands)))
            # The time limit ends a connection that a killed command has left behind.
            options += ["ControlMaster=auto", f"ControlPath={path}", "ControlPersist=300"]
        command = [
            *("ssh", "-T", "-a", "-x"),
            *(("-l", destination.user) if destination.user else ()),
            *(("-p", str(destination.port)) if destination.port else ()),
            *(word for option in options for word in ("-o", option)),
            *("--", destination.host),
        ]
        if self._socket_dir:
            self._shared_commands.append(command)
        return command

    def _become_root(self, machine: SshMachine) -> None:
        # `-k` ignores a recent password, which might expire in the middle of the command.
        if _try_sudo(machine, "sudo -n -k --", None):
            machine.use_sudo(SUDO)
            return
        password = self._password
        for _ in range(_MAX_PASSWORD_ATTEMPTS + (password is not None)):
            if password is None:
                password = self._read_password(machine.destination)
            if _try_sudo(machine, SUDO_WITH_PASSWORD, password):
                machine.use_sudo(SUDO_WITH_PASSWORD, password)
                self._password = password
                return
            if self._password_file is not None:
                break
            print_error(f"sudo on {machine.destination} did not accept the password")
            password = None
        raise Unauthenticated(f"cannot use sudo on {machine.destination}: the password is wrong")

    def _read_password(self, destination: Destination) -> str:
        if self._password_file is not None:
            try:
                with self._password_file.open(encoding="utf-8-sig") as file:
                    return file.readline(_MAX_PASSWORD_BYTES).rstrip("\n")
            except (OSError, UnicodeError) as error:
                reason = error.strerror if isinstance(error, OSError) else "it is not UTF-8"
                raise InvalidArgument(f"cannot read {self._password_file}: {reason}") from None
        if sys.stdin is not None and sys.stdin.isatty():
            import getpass  # noqa: PLC0415 - rarely needed

            with suppress(EOFError):
                return getpass.getpass(f"Password for sudo on {destination}: ")
        raise Unauthenticated(
            f"sudo on {destination} needs a password: run this command in a terminal, or give "
            "--sudo-password-file"
        )


def _try_sudo(machine: SshMachine, sudo: str, password: str | None) -> bool:
    """Return whether sudo accepts a password. Errors: Forbidden if no password can help."""
    # Only the password is sent: after a wrong one, sudo would count each further line as another.
    stdin = b"" if password is None else f"{password}\n".encode()
    result = machine.run(f"{sudo} sh -c true", stdin=stdin, check=False)
    error = explain_sudo_failure(machine.destination, result.stderr)
    if result.exit_code and not isinstance(error, Unauthenticated):
        raise error
    return result.exit_code == 0


def _resolve_host(command: Sequence[str]) -> tuple[str, ...]:
    """Return the IPv4 addresses of the host that an ssh command dials directly."""
    lines = _run_locally([command[0], "-G", *command[1:]]).splitlines()
    settings = {name: value for name, _, value in (line.partition(" ") for line in lines)}
    if "hostname" not in settings or {"proxyjump", "proxycommand"} & settings.keys():
        return ()
    try:
        entries = socket.getaddrinfo(settings["hostname"], None, socket.AF_INET)
    except (OSError, UnicodeError):
        return ()
    return tuple(dict.fromkeys(str(entry[4][0]) for entry in entries))


def _run_locally(command: Sequence[str]) -> str:
    import subprocess  # noqa: PLC0415 - slow to import

    with suppress(OSError, subprocess.TimeoutExpired):
        process = subprocess.run(
            command, input=b"", capture_output=True, timeout=_LOCAL_TIMEOUT_S, check=False
        )
        return process.stdout.decode(errors="replace")
    return ""
