"""The holder: a small process that keeps containers' DNS sockets open while the daemon is down.

The holder never reads DNS queries; when one arrives, it pings the daemon. If the daemon has exited
or hangs, the holder runs the standby server (`server.py`) until a daemon responds again. The
server answers on the same sockets from a snapshot of the daemon's state, and also watches the
node's HTTP gateway. The holder exits when its socket file is removed, or when no daemon is
connected and no network namespace is left.

To stay small, it imports only a few light modules.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import time

from engine.standby import messages
from skep.process import linux

_PONG_TIMEOUT_S = 0.5
_PING_INTERVAL_S = 0.2
_GATEWAY_PING_INTERVAL_S = 1.0
# Extra delay before the server is started only to watch the gateway. A daemon on a busy machine
# may just be slow to respond, and with no query waiting, the server would only add load.
_GATEWAY_DELAY_S = 1.5
_MAX_RESTART_DELAY_S = 16.0
_CHECK_INTERVAL_S = 1.0
_SEND_TIMEOUT_S = 10.0
_STDERR_TAIL_BYTES = 500
_NEVER = float("inf")


class _Server:
    """The standby server process. On EOF on stdin, it finishes pending queries and exits."""

    def __init__(self) -> None:
        self.command: list[str] = []
        self.error = ""
        self._stdin_writer = self._stderr = -1
        self._restart_delay_s = self._restart_at_s = 0.0

    @property
    def is_running(self) -> bool:
        return self._stdin_writer >= 0

    def may_start(self, now_s: float) -> bool:
        return bool(self.command) and not self.is_running and now_s >= self._restart_at_s

    def start(self, snapshot: int, sockets: dict[str, tuple[int, ...]]) -> None:
        stdin, self._stdin_writer = os.pipe()
        self._stderr = linux.memfd_create("stderr")
        for descriptor in (snapshot, *(fd for pair in sockets.values() for fd in pair)):
            os.set_inheritable(descriptor, True)  # noqa: FBT003  (it takes no keywords)
        fields = [":".join((*map(str, pair), path)) for path, pair in sockets.items()]
        actions = [(os.POSIX_SPAWN_DUP2, stdin, 0), (os.POSIX_SPAWN_DUP2, self._stderr, 2)]
        command = [*self.command, str(snapshot), *fields]
        try:
            os.posix_spawn(command[0], command, os.environ, file_actions=actions)
        except OSError as error:
            os.write(self._stderr, os.fsencode(str(error)))
        finally:
            os.close(stdin)

    def check(self, now_s: float) -> None:
        """Save the tail of the server's stderr; if it has exited, delay the next restart."""
        if self.is_running:
            start = max(os.fstat(self._stderr).st_size - _STDERR_TAIL_BYTES, 0)
            self.error = (
                os.fsdecode(os.pread(self._stderr, _STDERR_TAIL_BYTES, start)) or self.error
            )
            poll = select.poll()
            poll.register(self._stdin_writer, 0)
            if poll.poll(0):
                self.stop()
                self._restart_at_s = now_s + self._restart_delay_s
                self._restart_delay_s = min(2 * self._restart_delay_s or 1, _MAX_RESTART_DELAY_S)

    def stop_for_takeover(self) -> None:
        """Stop the server because a daemon has taken over, and reset the back-off."""
        self.stop()
        self._restart_delay_s = self._restart_at_s = 0.0

    def stop(self) -> None:
        if self.is_running:
            messages.close_descriptors((self._stdin_writer, self._stderr))
            self._stdin_writer = self._stderr = -1


class _Holder:
    def __init__(self, listener: socket.socket, path: str, inode: str) -> None:
        self._listener = listener
        self._path, self._inode = path, inode
        self._daemon: socket.socket | None = None
        self._inodes: dict[str, str] = {}
        self._sockets: dict[str, tuple[int, ...]] = {}
        self._snapshot: tuple[int, ...] = ()
        self._queries = select.epoll()
        self._server = _Server()
        self._last_pong_s = 0.0
        self._pong_deadline_s = _NEVER  # in the past if no daemon is connected
        self._next_check_s = 0.0

    def run(self) -> None:
        self._accept()
        while True:
            now_s = time.monotonic()
            if now_s >= self._pong_deadline_s:
                if not self._serve_without_daemon(now_s):
                    return
            elif self._pong_deadline_s == _NEVER:
                self._monitor_daemon(now_s)
            else:
                self._wait(self._pong_deadline_s)

    def _monitor_daemon(self, now_s: float) -> None:
        """Ping the daemon when a query arrives, and also periodically if there is a gateway."""
        if now_s < self._last_pong_s + _PING_INTERVAL_S:
            self._wait(self._last_pong_s + _PING_INTERVAL_S)
            return
        next_ping_s = (
            self._last_pong_s + _GATEWAY_PING_INTERVAL_S if self._has_gateway() else _NEVER
        )
        should_ping = now_s >= next_ping_s or self._wait(next_ping_s, for_query=True)
        if should_ping and self._pong_deadline_s == _NEVER:
            self._pong_deadline_s = time.monotonic() + _PONG_TIMEOUT_S
            self._send([messages.PING])

    def _serve_without_daemon(self, now_s: float) -> bool:
        """Start the server on demand; return False if the holder is no longer needed."""
        if now_s >= self._next_check_s:
            self._next_check_s = now_s + _CHECK_INTERVAL_S
            for path, inode in list(self._inodes.items()):
                if messages.read_inode(path) != inode:
                    self._drop(path)
            is_unused = self._daemon is None and not self._inodes
            if is_unused or messages.read_inode(self._path) != self._inode:
                return False
            self._server.check(now_s)
        may_start = bool(self._snapshot) and self._server.may_start(now_s)
        is_gateway_due = self._has_gateway() and now_s >= self._pong_deadline_s + _GATEWAY_DELAY_S
        if may_start and (is_gateway_due or self._queries.poll(0)):
            self._server.start(self._snapshot[0], self._sockets)
        else:
            self._wait(self._next_check_s, for_query=may_start)
        return True

    def _wait(self, until_s: float, *, for_query: bool = False) -> bool:
        """Wait for a message and handle it; return whether a query has arrived."""
        poll = select.poll()
        for source in (self._listener, self._daemon, self._queries if for_query else None):
            if source is not None:
                poll.register(source, select.POLLIN)
        timeout_ms = None if until_s == _NEVER else max(until_s - time.monotonic(), 0) * 1000
        ready = dict(poll.poll(timeout_ms))
        if self._daemon is not None and self._daemon.fileno() in ready:
            self._receive(self._daemon)
        elif self._listener.fileno() in ready:
            self._accept()
        return self._queries.fileno() in ready

    def _accept(self) -> None:
        """Send all held state to a new daemon. The server runs until that daemon is ready."""
        if self._daemon is not None:
            self._disconnect()
        self._daemon, _ = self._listener.accept()
        self._daemon.settimeout(_SEND_TIMEOUT_S)
        for path, inode in self._inodes.items():
            self._send([messages.HOLD, path, inode], self._sockets[path])
        if self._snapshot:
            self._send([messages.SNAPSHOT], self._snapshot)
        if self._server.error:
            self._send([messages.ERROR, self._server.error])
            self._server.error = ""
        self._send([messages.END])

    def _receive(self, daemon: socket.socket) -> None:
        try:
            fields, descriptors = messages.receive(daemon)
        except ConnectionResetError:
            return  # the daemon exited with unread data; keep reading its last messages
        except OSError:
            self._disconnect()
            return
        match fields:
            case [messages.HOLD, path, inode, *_]:
                self._drop(path)
                self._inodes[path], self._sockets[path] = inode, descriptors
                for descriptor in descriptors:
                    self._queries.register(descriptor, select.EPOLLIN)
                return
            case [messages.DROP, path, *_]:
                self._drop(path)
            case [messages.SNAPSHOT, *_]:
                self._snapshot, descriptors = descriptors, self._snapshot
            case [messages.COMMAND, *command]:
                self._server.command = command
            case [messages.PONG, *_]:
                self._last_pong_s, self._pong_deadline_s = time.monotonic(), _NEVER
                self._server.stop_for_takeover()
        messages.close_descriptors(descriptors)

    def _send(self, fields: list[str], descriptors: tuple[int, ...] = ()) -> None:
        if self._daemon is not None:
            try:
                messages.send(self._daemon, fields, descriptors)
            except (BrokenPipeError, ConnectionResetError):
                return  # stay connected to read the daemon's last messages
            except OSError:
                self._disconnect()

    def _disconnect(self) -> None:
        assert self._daemon is not None
        self._daemon.close()
        self._daemon, self._pong_deadline_s, self._next_check_s = None, 0.0, 0.0

    def _drop(self, path: str) -> None:
        if self._inodes.pop(path, None) is not None:
            for descriptor in self._sockets.pop(path):
                self._queries.unregister(descriptor)
                os.close(descriptor)
            self._server.stop()  # the server's copies of the sockets would pin the namespace

    def _has_gateway(self) -> bool:
        # The gateway's namespace is the only one that is held without DNS sockets.
        return () in self._sockets.values()


def main(arguments: list[str]) -> None:
    """Run the holder; `arguments` are a listening socket's descriptor, path and inode."""
    listener = socket.socket(fileno=int(arguments[0]))
    listener.set_inheritable(False)
    os.read(0, 1)  # the daemon first moves this process to the monitors' cgroup
    if os.fork() == 0:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the servers
        _Holder(listener, *arguments[1:3]).run()
