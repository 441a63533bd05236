"""An HTTP/2 connection on a TLS socket: reading, writing and dead peer detection.

OpenSSL reads and writes the socket itself and frees its buffers in between, so an idle connection
holds none. The TLS transports of asyncio and uvloop keep 256 KiB for each connection.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import time
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from skep.process.notifier import Notifier
from skep.transport.core.frames import Http2Error
from skep.transport.core.http2 import Http2Connection
from skep.transport.tcp_info import (
    has_unread_input,
    is_host_silent,
    measure_round_trip_s,
    measure_silence_s,
    read_sender_info,
)
from skep.transport.tls_sockets import close_tls_socket

if TYPE_CHECKING:
    from skep.transport.call import Call

_RECORD_BYTES: Final = 16 << 10  # the largest TLS record, so no data stays buffered in OpenSSL
_READ_SLICE_S: Final = 0.002
# Calls block well before the output reaches this size. Only replies to a peer that sends without
# reading can exceed it.
_UNSENT_LIMIT_BYTES: Final = 8 << 20
# TCP doubles its retransmission timeout on each loss, so this tolerates three consecutive losses.
_PING_TIMEOUT_ROUND_TRIPS: Final = 20
_TCP_NOTSENT_LOWAT: Final = 25  # conda-forge's Python lacks the name
_KERNEL_UNSENT_BYTES: Final = 128 << 10
STALL_TIMEOUT_S: Final = 20.0
"""How long a stalled event loop or a slow link may delay a ping ACK."""

CallT = TypeVar("CallT", bound="Call")


class Connection(ABC, Generic[CallT]):
    """Moves bytes between a socket and an `Http2Connection`, and notifies the affected calls.

    An idle peer is sent a keepalive ping. If the ping times out, the connection is closed.
    """

    __slots__ = (
        "_is_flush_scheduled",
        "_is_reading",
        "_is_socket_full",
        "_last_read_s",
        "_ping_sent_s",
        "_timer",
        "_unsent",
        "_writable",
        "http2",
        "is_closed",
        "loop",
        "socket",
    )

    def __init__(self, tls_socket: ssl.SSLSocket, http2: Http2Connection[CallT]) -> None:
        self.socket = tls_socket
        self.http2 = http2
        self.loop = asyncio.get_running_loop()
        self.is_closed = self._is_flush_scheduled = self._is_reading = self._is_socket_full = False
        self._unsent: bytes | memoryview = b""
        self._writable: Notifier | None = None
        self._last_read_s = time.monotonic()
        self._ping_sent_s: float | None = None
        self._timer = self.loop.call_later(self.get_ping_interval_s(), self._check_peer)
        self.loop.add_reader(tls_socket.fileno(), self._read)
        self.schedule_flush()

    @abstractmethod
    def get_ping_interval_s(self) -> float:
        """Return how long the peer may be idle before a keepalive ping is sent."""

    @abstractmethod
    def get_ping_timeout_s(self) -> float:
        """Return how long the peer has to answer a ping."""

    def should_skip_ping(self, silence_s: float) -> bool:
        """Return whether to skip the keepalive ping that is due."""
        del silence_s
        return False

    @abstractmethod
    def on_received(self) -> None:
        """Handle the frames received in one event loop iteration."""

    @abstractmethod
    def on_closed(self, reason: str) -> None:
        """Handle the closing of the connection."""

    @property
    def unsent_bytes(self) -> int:
        """The number of buffered bytes not yet written to the socket."""
        return len(self._unsent) + self.http2.output_bytes

    def limit_kernel_backlog(self) -> None:
        """Limit the kernel's send queue, since queued data cannot be recalled on a slow link."""
        if not self.is_closed:
            self.socket.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _KERNEL_UNSENT_BYTES)

    async def wait_writable(self) -> None:
        """Wait until output was sent, a window may have grown, or a call has ended."""
        if self._writable is None:
            self._writable = Notifier()
        await self._writable.wait()

    def wake_writers(self) -> None:
        """Make `wait_writable` return."""
        if self._writable is not None:
            self._writable.notify()

    def schedule_flush(self) -> None:
        """Batch the output: flush after the current read, or in the next loop iteration."""
        if not self._is_flush_scheduled and not self._is_reading:
            self._is_flush_scheduled = True
            self.loop.call_soon(self.flush)

    def flush(self) -> None:
        """Write as much output as the socket accepts; the rest is sent once it is writable."""
        self._is_flush_scheduled = False
        if self.is_closed:
            return
        try:
            # After an incomplete write, OpenSSL must get the same bytes again.
            while self._unsent or self.http2.output_bytes:
                self._unsent = self._unsent or memoryview(self.http2.take_output())
                self._unsent = self._unsent[self.socket.write(self._unsent) :] or b""
        except ssl.SSLWantWriteError:
            self._set_socket_full(is_full=True)
        except OSError as error:
            self.close(describe_os_error(error))
        else:
            self._set_socket_full(is_full=False)
        self.wake_writers()

    def close(self, reason: str) -> None:
        """Close the socket, and end all calls. Idempotent."""
        if self.is_closed:
            return
        self._set_socket_full(is_full=False)
        self.is_closed = True
        self._unsent = b""
        self._timer.cancel()
        self.loop.remove_reader(self.socket.fileno())
        close_tls_socket(self.socket)
        for call in self.http2.close():
            call.on_connection_lost(reason)
        self.on_closed(reason)

    def _set_socket_full(self, *, is_full: bool) -> None:
        if is_full and not self._is_socket_full:
            self.loop.add_writer(self.socket.fileno(), self.flush)
        elif self._is_socket_full and not is_full:
            self.loop.remove_writer(self.socket.fileno())
        self._is_socket_full = is_full

    def _read(self) -> None:
        """Process records until the socket seems empty, or the read time slice is used up."""
        slice_end_s = time.monotonic() + _READ_SLICE_S
        self._is_reading = True
        try:
            while data := self.socket.read(_RECORD_BYTES):
                self._last_read_s, self._ping_sent_s = time.monotonic(), None
                for call in self.http2.receive(data, self._last_read_s):
                    call.on_change()
                if self._last_read_s > slice_end_s or self._is_drained():
                    break
            else:
                self.close("the peer closed the connection")
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            pass
        except OSError as error:
            self.close(describe_os_error(error))
        except Http2Error as error:
            self.on_protocol_error(error)
        finally:
            self._is_reading = False
        if self.is_closed:
            return
        if self.http2.output_bytes:
            self.flush()
            if self.unsent_bytes > _UNSENT_LIMIT_BYTES:
                self.close("the peer does not read")
        self.wake_writers()
        self.on_received()

    def _is_drained(self) -> bool:
        """Return whether no input is pending. Checking this is much cheaper than a read."""
        return self.is_closed or not has_unread_input(self.socket)

    def on_protocol_error(self, error: Http2Error) -> None:
        """Send a GOAWAY with the protocol error, and close the connection."""
        for call in self.http2.take_changed():
            call.on_change()
        self.http2.go_away(error.code, str(error))
        self.flush()
        self.close(str(error))

    def _check_peer(self) -> None:
        """Ping a silent peer, and close the connection if the peer is dead."""
        if self._ping_sent_s is not None:
            self._read()  # if this process was stalled, the ping ACK may be waiting unread
        if self.is_closed:
            return
        now_s = time.monotonic()
        if self._ping_sent_s is None:
            delay_s = self._last_read_s + self.get_ping_interval_s() - now_s
            if delay_s <= 0 and self.should_skip_ping(now_s - self._last_read_s):
                delay_s = self.get_ping_interval_s()
            elif delay_s <= 0:
                self.http2.ping()
                self.flush()
                self._ping_sent_s = time.monotonic()
                delay_s = min(self.get_ping_timeout_s(), self.get_ping_interval_s())
        elif (delay_s := self._compute_ping_wait_s(now_s - self._ping_sent_s)) <= 0:
            self.close("the peer does not answer pings")
        if not self.is_closed:
            self._timer = self.loop.call_later(max(delay_s, 0.01), self._check_peer)

    def _compute_ping_wait_s(self, waited_s: float) -> float:
        """Return how much longer to wait for a ping ACK; zero or less if it is overdue."""
        link_timeout_s = _PING_TIMEOUT_ROUND_TRIPS * measure_round_trip_s(self.socket)
        timeout_s = min(max(self.get_ping_timeout_s(), link_timeout_s), STALL_TIMEOUT_S)
        if waited_s < timeout_s:
            return timeout_s - waited_s
        if read_sender_info(self.socket).has_backlog and measure_silence_s(self.socket) < timeout_s:
            self._ping_sent_s = time.monotonic()  # the ping may be queued behind other data
            return timeout_s - measure_silence_s(self.socket)
        if waited_s >= STALL_TIMEOUT_S:
            return 0
        if self.http2.may_peer_stall and not is_host_silent(self.socket, timeout_s):
            return timeout_s
        # On a slow link the ping waits behind earlier data, and a TLS record takes a while to
        # arrive, so count from the last packet.
        return timeout_s - measure_silence_s(self.socket)


def describe_os_error(error: OSError) -> str:
    """Return the reason for a failure of TCP or TLS, without its source location."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the peer's certificate is invalid: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"TLS failed: {getattr(error, 'reason', None) or 'the connection was closed'}"
    if error.errno is not None and error.errno > 0:  # a resolver's errors are negative
        return os.strerror(error.errno)
    return error.strerror or str(error)
