"""Start the forwarding process for the first client, and send it the ports."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from subprocess import DEVNULL, Popen

import structlog

from engine.adapters.forwarding.worker import DONE, MESSAGE_BYTES
from engine.adapters.worker_launcher import (
    worker_command,
)

log = structlog.get_logger(__name__)

_ANSWER_S = 10.0
_AGAIN_S = 1.0
_BACKLOG = 4096


@dataclass(frozen=True, slots=True)
class _Door:
    """A bound socket for clients, and its target."""

    socket: socket.socket
    protocol: str
    target: tuple[str, int]


class PortForwarder:
    """Forwards traffic of bound sockets to containers, in one process for all of them.

    The first client starts the process, so most machines never have it. One thread sends orders to
    it, in the order of the calls, which are made in the event loop.
    """

    def __init__(self) -> None:
        self._lane = ThreadPoolExecutor(max_workers=1, thread_name_prefix="forwarder")
        self._doors: dict[int, _Door] = {}
        self._last_key = 0
        self._is_running = False
        self._is_closed = False
        self._watched = -1
        # The thread's own.
        self._process: Popen[bytes] | None = None
        self._control: socket.socket | None = None

    def lead(self, held: socket.socket, protocol: str, target: tuple[str, int]) -> int:
        """Forward the traffic of a bound socket; return the key for `drop`. Errors: OSError."""
        if protocol == "tcp":
            # Earlier connections, which do not listen, may keep the address.
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            held.listen(_BACKLOG)
        self._last_key += 1
        door = _Door(held, protocol, target)
        if self._is_running:
            self._tell_of(self._last_key, door)
        else:
            asyncio.get_running_loop().add_reader(held, self._begin)
        self._doors[self._last_key] = door
        return self._last_key

    def drop(self, key: int, then: Callable[[], object] = lambda: None) -> None:
        """Close a socket and its connections; call `then` when the process has closed it."""
        door = self._doors.pop(key)
        if self._is_running:
            self._do(self._tell, f"drop {key}", None).add_done_callback(lambda _: then())
        else:
            asyncio.get_running_loop().remove_reader(door.socket)
            then()

    def close(self) -> None:
        """Disconnect from the process, which frees the ports and ends with its last connection."""
        self._is_closed = True
        loop = asyncio.get_running_loop()
        for each in self._doors.values():
            loop.remove_reader(each.socket)
        self._doors.clear()
        self._do(self._part)
        self._lane.shutdown(wait=True)
        self._forget_process()

    def _begin(self) -> None:
        """Start the process for the first client."""
        loop = asyncio.get_running_loop()
        self._is_running = True
        self._do(self._start, loop)
        for key, door in self._doors.items():
            loop.remove_reader(door.socket)
            self._tell_of(key, door)

    def _tell_of(self, key: int, door: _Door) -> None:
        # The caller may close its socket before the thread gets to this.
        held = door.socket.dup()
        text = f"lead {key} {door.protocol} {door.target[0]} {door.target[1]}"
        self._do(self._tell, text, held).add_done_callback(lambda _: held.close())

    def _watch(self, descriptor: int) -> None:
        self._watched = descriptor
        if self._is_closed:
            self._forget_process()
        else:
            asyncio.get_running_loop().add_reader(descriptor, self._ended)

    def _forget_process(self) -> None:
        if self._watched >= 0:
            asyncio.get_running_loop().remove_reader(self._watched)
            os.close(self._watched)
            self._watched = -1

    def _ended(self) -> None:
        """Wait for clients again, after a pause: a client may have caused the process's end."""
        log.warning("network.forwarder_ended")
        self._forget_process()
        asyncio.get_running_loop().call_later(_AGAIN_S, self._wait_again)

    def _wait_again(self) -> None:
        self._is_running = False
        for each in self._doors.values():
            asyncio.get_running_loop().add_reader(each.socket, self._begin)

    def _do(self, work: Callable[..., None], *arguments: object) -> Future[None]:
        return self._lane.submit(work, *arguments)

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        self._part()
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.settimeout(_ANSWER_S)
        command = worker_command("forwarding", str(theirs.fileno()))
        try:
            with theirs:
                self._process = Popen(
                    command, pass_fds=[theirs.fileno()], stdin=DEVNULL, start_new_session=True
                )
            descriptor = os.pidfd_open(self._process.pid)
        except OSError as error:
            log.warning("network.forwarder_not_started", error=error.strerror)
            ours.close()
            loop.call_soon_threadsafe(loop.call_later, _AGAIN_S, self._wait_again)
            return
        self._control = ours
        loop.call_soon_threadsafe(self._watch, descriptor)

    def _tell(self, text: str, held: socket.socket | None) -> None:
        """Send an order to the process; end the process if it fails."""
        if self._control is None or self._process is None:
            return
        try:
            socket.send_fds(self._control, [text.encode()], [held.fileno()] if held else [])
            is_done = self._control.recv(MESSAGE_BYTES) == DONE
        except OSError:
            is_done = False
        if not is_done:
            self._process.kill()

    def _part(self) -> None:
        """Disconnect from the process, if any; return when it has closed its sockets."""
        if self._control is not None:
            with suppress(OSError), self._control as control:
                control.shutdown(socket.SHUT_WR)
                control.recv(MESSAGE_BYTES)
        if self._process is not None:
            self._process.poll()
        self._control = self._process = None
