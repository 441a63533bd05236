"""Answer HAProxy's password checks; `core/haproxy/options/passwords.py` has the protocol.

Checks run one at a time, in a thread. After a wrong password, the checker pauses for as long as the
hash has used the processor, so guessing takes at most half of one processor.
"""

from __future__ import annotations

import asyncio
import os
import socket
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog

from engine.gateway.core.haproxy.options.passwords import SOCKET
from engine.gateway.passwords.hashes import is_right_password
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_MAX_LINE_BYTES: Final = 4096
_READ_TIMEOUT_S: Final = 2
_RETRY_S: Final = 1
_MIN_PAUSE_S: Final = 0.02
"""Fast hashes hold Python's interpreter lock, which the rest of the daemon needs."""


async def serve_password_checks(chroot: Path, clock: Clock) -> None:
    """Check passwords until cancelled. `chroot` is the root directory of HAProxy's workers."""
    while True:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
                _listen(listener, chroot)
                while True:
                    connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                    with connection:
                        pause_s = await _answer(connection)
                    await clock.sleep(pause_s)
        except OSError as error:
            log.warning("gateway.passwords_not_checked", reason=str(error))
            await clock.sleep(_RETRY_S)


def _listen(listener: socket.socket, chroot: Path) -> None:
    # A socket path is limited to 107 bytes, so bind through the directory's descriptor.
    directory = os.open(chroot, os.O_PATH | os.O_CLOEXEC)
    try:
        (chroot / SOCKET).unlink(missing_ok=True)
        listener.bind(f"/proc/self/fd/{directory}/{SOCKET}")
    finally:
        os.close(directory)
    # The workers run as nobody. The chroot's parent keeps all other users out.
    chroot.chmod(0o755)
    (chroot / SOCKET).chmod(0o666)
    listener.setblocking(False)  # noqa: FBT003 - it takes no keyword
    listener.listen()


async def _answer(connection: socket.socket) -> float:
    """Answer one check, and return the pause before the next."""
    try:
        line = await _read_line(connection)
        is_right, processor_s = await asyncio.to_thread(_check, line)
    except (OSError, ValueError) as error:
        log.warning("gateway.password_not_checked", reason=str(error) or "timed out")
        return 0
    with suppress(OSError):  # the worker may have ended
        connection.send(b"right\n" if is_right else b"wrong\n")
    return 0 if is_right else max(processor_s, _MIN_PAUSE_S)


async def _read_line(connection: socket.socket) -> bytes:
    line = b""
    async with asyncio.timeout(_READ_TIMEOUT_S):
        while not line.endswith(b"\n"):
            chunk = await asyncio.get_running_loop().sock_recv(connection, _MAX_LINE_BYTES)
            line += chunk
            if not chunk or len(line) > _MAX_LINE_BYTES:
                raise ValueError("the request is incomplete or too long")
    return line


def _check(line: bytes) -> tuple[bool, float]:
    """Return whether the password is right, and the processor time that the check took."""
    start_s = time.thread_time()
    hashed, password = map(bytes.fromhex, line.decode(errors="replace").split())
    return is_right_password(password, hashed), time.thread_time() - start_s
