"""Start and connect to the holder, a process that keeps DNS sockets open across daemon restarts."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec
import structlog

from engine.adapters.worker_launcher import worker_command
from engine.networks.adapters.netns import is_pinned
from engine.runtime.adapters.cgroup import move_to_cgroup
from engine.standby import messages
from engine.standby.snapshot import StandbySnapshot, read_snapshot

log = structlog.get_logger(__name__)

_TIMEOUT_S: Final = 10.0
_SEND_RETRY_S: Final = 0.01


@dataclass(slots=True)
class InheritedState:
    """The state that a new daemon inherits from its predecessor through the holder.

    inodes:   the inode of each held namespace, by path.
    sockets:  the resolvers' sockets in the namespaces that have not been replaced.
    """

    inodes: dict[str, str] = field(default_factory=dict)
    sockets: dict[str, list[socket.socket]] = field(default_factory=dict)
    snapshot: StandbySnapshot = field(default_factory=StandbySnapshot)


def adopt_holder(path: Path) -> tuple[socket.socket, InheritedState] | None:
    """Connect to the holder of an earlier daemon; return None if there is none. Blocks."""
    inherited = InheritedState()
    try:
        with ExitStack() as undo:
            connection = undo.enter_context(_connect(path))
            while _receive_state(connection, inherited, undo):
                pass
            undo.pop_all()
    except (OSError, msgspec.MsgspecError) as error:
        if not isinstance(error, FileNotFoundError | ConnectionError):
            log.warning("standby.not_adopted", reason=str(error))
        unlink_holder_socket(path)
        return None
    connection.setblocking(False)  # noqa: FBT003  (it takes no keywords)
    return connection, inherited


def start_holder(path: Path, cgroup: str) -> socket.socket:
    """Start a holder, and return the connection to it. Blocks. Errors: OSError."""
    unlink_holder_socket(path)
    with ExitStack() as undo, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        os.fchmod(listener.fileno(), 0o600)  # bind() creates the socket file with this mode
        with _short_socket_path(path) as address:
            listener.bind(address)
        undo.callback(unlink_holder_socket, path)
        listener.listen()
        connection = undo.enter_context(_connect(path))
        arguments = str(listener.fileno()), str(path), messages.read_inode(str(path))
        # The launcher forks the holder and exits, so the block does not wait for the holder.
        with subprocess.Popen(
            worker_command("standby", *arguments),
            cwd="/",
            pass_fds=[listener.fileno()],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as launcher:
            try:
                if cgroup:
                    move_to_cgroup(cgroup, launcher.pid)
            except OSError as error:
                log.warning("standby.not_moved", cgroup=cgroup, reason=str(error))
        if launcher.returncode:
            raise OSError(f"the standby process exited with the code {launcher.returncode}")
        undo.pop_all()
    connection.setblocking(False)  # noqa: FBT003  (it takes no keywords)
    return connection


def unlink_holder_socket(path: Path) -> None:
    """Remove the socket file, so that the holder exits once no daemon is connected."""
    with suppress(OSError):
        path.unlink()


async def send_message(
    connection: socket.socket, fields: list[str], descriptors: tuple[int, ...] = ()
) -> None:
    """Send a verb and its arguments. Errors: OSError.

    The caller may close the descriptors while the send is pending.
    """
    copies = tuple(map(os.dup, descriptors))
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            while True:
                with suppress(BlockingIOError):
                    return messages.send(connection, fields, copies)
                await asyncio.sleep(_SEND_RETRY_S)
    finally:
        messages.close_descriptors(copies)


def _receive_state(connection: socket.socket, inherited: InheritedState, undo: ExitStack) -> bool:
    """Receive a message; return False if it was the last."""
    fields, descriptors = messages.receive(connection)
    try:
        match fields:
            case [messages.HOLD, path, inode, *_]:
                inherited.inodes[path] = inode
                # Accept an unmounted path: a daemon in a new mount namespace remounts it later.
                if descriptors and (
                    messages.read_inode(path) == inode or not is_pinned(Path(path))
                ):
                    inherited.sockets[path] = [
                        undo.enter_context(socket.socket(fileno=os.dup(descriptor)))
                        for descriptor in descriptors
                    ]
            case [messages.SNAPSHOT, *_]:
                inherited.snapshot = read_snapshot(descriptors[0])
            case [messages.ERROR, text, *_]:
                log.warning("standby.failed", reason=text)
    finally:
        messages.close_descriptors(descriptors)
    return fields[0] != messages.END


def _connect(path: Path) -> socket.socket:
    with ExitStack() as undo, _short_socket_path(path) as address:
        connection = undo.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        connection.settimeout(_TIMEOUT_S)
        connection.connect(address)
        undo.pop_all()
    return connection


@contextmanager
def _short_socket_path(path: Path) -> Iterator[str]:
    """Yield a short address for a socket file whose path may exceed the 107-byte limit."""
    directory = os.open(path.parent, os.O_PATH | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)
