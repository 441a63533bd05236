"""Run scripts as root on a machine, through the system's `ssh` and the machine's `sudo`."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

from skep.api.errors import SkepError, Unavailable
from skep.client.connection.api_client import ApiClient
from skep.client.connection.ssh import SshTransport
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.facts import Login
from skep.client.machines.core.ssh_protocol import (
    BEGIN,
    SHELL,
    SSH_FAILED,
    encode_script,
    explain_ssh_failure,
    explain_sudo_failure,
)
from skep.client.machines.machine import DEFAULT_TIMEOUT_S, ScriptFailed, ScriptResult

_CHUNK_BYTES: Final = 256 * 1024
_MAX_OUTPUT_BYTES: Final = 64 << 20
_TRANSFER_TIMEOUT_S: Final = 3600.0
_NO_SUCH_FILE: Final = 44

# A lost connection looks like the end of the input, so the size is checked.
_WRITE_FILE: Final = """
mkdir -p "$(dirname "$1")"
partial=$1.skep-partial
trap 'rm -f "$partial"' EXIT
rm -f "$partial"
(umask 077; set -C; cat >"$partial")
[ "$(wc -c <"$partial")" -eq "$3" ] || { echo "the copy of $1 is incomplete" >&2; exit 1; }
chmod "$2" "$partial"
sync "$partial"
mv -fT "$partial" "$1"
sync "$(dirname "$1")"
"""
_READ_FILE: Final = f'[ -e "$1" ] || exit {_NO_SUCH_FILE}; cat "$1"'
# Every release has Python, but not `skep dial-stdio`.
_RELAY: Final = """
python=/usr/lib/skep/bin/python3
[ -x $python ] || python=$(command -v python3) || { echo 'Skep is not installed' >&2; exit 1; }
exec $python -I -S -c '
import os, socket, sys, threading
daemon = socket.socket(socket.AF_UNIX)
if code := daemon.connect_ex(sys.argv[1]):
    sys.exit("the daemon is not running: " + os.strerror(code))
def send():
    while data := os.read(0, 262144):
        daemon.sendall(data)
    daemon.shutdown(socket.SHUT_WR)
threading.Thread(target=send, daemon=True).start()
while data := daemon.recv(262144):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
' "$1"
"""


class SshMachine:
    """See Machine. `connections.py` creates it, and decides how it becomes root."""

    def __init__(self, destination: Destination, ssh_command: Sequence[str]) -> None:
        self.destination = destination
        self.login = Login()
        self.has_noisy_profile = False
        self.api = ApiClient(destination.endpoint, open_transport=self._open_relay)
        self._ssh_command = ssh_command
        self._sudo = ""
        self._password_line = b""

    def use_sudo(self, sudo: str, password: str | None = None) -> None:
        """Run all later scripts through this command line of sudo."""
        self._sudo = sudo
        self._password_line = b"" if password is None else f"{password}\n".encode()

    def run(
        self,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        timeout_s: float = DEFAULT_TIMEOUT_S,
        check: bool = True,
    ) -> ScriptResult:
        """See Machine."""
        with closing(self._start(script, arguments)) as session:
            stdout = session.read_all([stdin], timeout_s)
            self.has_noisy_profile = bool(session.banner)
            return session.get_result(stdout, check=check)

    def read_file(self, path: str) -> bytes | None:
        """See Machine."""
        with closing(self._start(_READ_FILE, [path])) as session:
            content = session.read_all([], DEFAULT_TIMEOUT_S)
            if session.get_result(check=False).exit_code == _NO_SUCH_FILE:
                return None
            session.get_result()
            return content

    def write_file(self, path: str, content: bytes, mode: int = 0o644) -> None:
        """See Machine."""
        self.run(_WRITE_FILE, path, f"{mode:o}", str(len(content)), stdin=content)

    def upload(self, source: Path, path: str, mode: int = 0o644) -> None:
        """See Machine."""
        try:
            arguments = [path, f"{mode:o}", str(source.stat().st_size)]
            with source.open("rb") as file, closing(self._start(_WRITE_FILE, arguments)) as session:
                session.read_all(iter(partial(file.read, _CHUNK_BYTES), b""), _TRANSFER_TIMEOUT_S)
                session.get_result()
        except OSError as error:
            raise SkepError(f"cannot read {source}: {error.strerror}") from error

    def download(self, path: str, target: Path) -> None:
        """See Machine."""
        try:
            with target.open("wb") as file, closing(self._start('cat "$1"', [path])) as session:
                file.writelines(session.exchange([], _TRANSFER_TIMEOUT_S))
                session.get_result()
        except OSError as error:
            raise SkepError(f"cannot write {target}: {error.strerror}") from error
        except SkepError:
            target.unlink(missing_ok=True)
            raise

    def _open_relay(self) -> _Session:
        return self._start(_RELAY, [self.destination.endpoint.path], is_relay=True)

    def _start(self, script: str, arguments: Sequence[str], *, is_relay: bool = False) -> _Session:
        command = [*self._ssh_command, f"{self._sudo} {SHELL}".strip()]
        return _Session(
            self.destination,
            command,
            self._password_line,
            encode_script(script, arguments),
            uses_sudo=bool(self._sudo),
            is_relay=is_relay,
        )


class _Session(SshTransport):
    """One script on a machine, as a transport that begins with the script's own output."""

    def __init__(
        self,
        destination: Destination,
        command: Sequence[str],
        password_line: bytes,
        script: bytes,
        *,
        uses_sudo: bool,
        is_relay: bool,
    ) -> None:
        super().__init__(destination.endpoint, command, BEGIN)
        self._destination, self._uses_sudo, self._is_relay = destination, uses_sudo, is_relay
        self._unsent = password_line + script

    def sendall(self, data: bytes) -> None:
        unsent, self._unsent = self._unsent, b""
        super().sendall(unsent + data)

    def exchange(self, stdin: Iterable[bytes], timeout_s: float) -> Iterator[bytes]:
        """Send the script's input, and yield its output."""
        threading.Thread(target=self._send_input, args=(stdin,), daemon=True).start()
        deadline_s = time.monotonic() + timeout_s
        try:
            while (remaining_s := deadline_s - time.monotonic()) > 0:
                self.set_timeout(remaining_s)
                if not (chunk := self.recv(_CHUNK_BYTES)):
                    return
                yield chunk
        except TimeoutError:
            pass
        raise Unavailable(f"a command on {self._destination} did not end within {timeout_s:g} s")

    def read_all(self, stdin: Iterable[bytes], timeout_s: float) -> bytes:
        """Send the script's input, and return its output."""
        output = bytearray()
        for chunk in self.exchange(stdin, timeout_s):
            output += chunk
            if len(output) > _MAX_OUTPUT_BYTES:
                raise SkepError(f"a command on {self._destination} printed more than 64 MiB")
        return bytes(output)

    def get_result(self, stdout: bytes = b"", *, check: bool = True) -> ScriptResult:
        """Return the result of a script whose output has ended."""
        exit_code, stderr = self.read_exit()
        stderr = stderr.rpartition(BEGIN.decode())[2]
        if exit_code is None or exit_code == SSH_FAILED or exit_code < 0:
            reason = stderr.strip().rpartition("\n")[2] or "ssh has ended"
            raise Unavailable(f"lost the connection to {self._destination}: {reason}")
        result = ScriptResult(stdout.decode(errors="replace"), stderr, exit_code)
        if check and exit_code:
            raise ScriptFailed(self._destination, result)
        return result

    def _send_input(self, stdin: Iterable[bytes]) -> None:
        # The reading side reports the reason of an error.
        with suppress(OSError, ValueError):
            try:
                for chunk in itertools.chain([b""], stdin):
                    self.sendall(chunk)
            finally:
                self.close_write()

    def _skip_banner(self, chunk: bytes) -> bytes:
        return super()._skip_banner(chunk).removeprefix(BEGIN)

    def _check_exit(self) -> None:
        if not self.has_begun:
            raise self._explain_early_exit()
        if self._is_relay and (result := self.get_result(check=False)).exit_code:
            raise ConnectionError(result.stderr.strip().rpartition("\n")[2])

    def _explain_early_exit(self) -> SkepError:
        exit_code, stderr = self.read_exit()
        if self._uses_sudo and exit_code == 1:
            return explain_sudo_failure(self._destination, stderr)
        # A cloud's forced command prints its advice, such as the user to log in as.
        is_shell_message = exit_code != SSH_FAILED and self.banner.strip()
        message = self.banner[-2000:].decode(errors="replace") if is_shell_message else stderr
        return explain_ssh_failure(self._destination, message)
