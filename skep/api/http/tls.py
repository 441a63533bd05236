"""TLS with half-close, which Go clients rely on.

When a client has finished sending, it sends close_notify and keeps reading (RFC 8446 §6.1). The TLS
transports of asyncio and uvloop then close both directions, which loses the remaining output. This
module reports close_notify as `eof_received`, as for a plain TCP stream. A connection that ends
without close_notify counts as a disconnect.
"""

from __future__ import annotations

import asyncio
import ssl
from contextlib import suppress
from typing import Any, cast

from skep.api.http.unauthenticated import UnauthenticatedConnections

HANDSHAKE_TIMEOUT_S = 30.0
_READ_BYTES = 256 << 10


class TlsProtocol(asyncio.Protocol):
    """The TLS layer on a TCP transport; `app` gets a TlsTransport after the handshake.

    unauthenticated: an optional connection limiter, which also counts pending handshakes.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        app: asyncio.Protocol,
        unauthenticated: UnauthenticatedConnections | None = None,
    ) -> None:
        self._unauthenticated = unauthenticated
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._context = context
        self.app: asyncio.BaseProtocol = app
        self._transport: asyncio.Transport | None = None
        self._handshake_timer: asyncio.TimerHandle | None = None
        self._handshake_done = False
        self._received_close_notify = False
        self._sent_close_notify = False
        self._is_discarding_input = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the handshake timeout."""
        self._transport = cast("asyncio.Transport", transport)
        loop = asyncio.get_running_loop()
        self._handshake_timer = loop.call_later(HANDSHAKE_TIMEOUT_S, self.tcp.abort)
        if self._unauthenticated is not None:
            self._unauthenticated.add(self, self.tcp)

    def data_received(self, data: bytes) -> None:
        """Decrypt data, and deliver it to the application protocol."""
        if self._is_discarding_input:
            return
        self._incoming.write(data)
        try:
            if not self._handshake_done:
                self._handshake()
            while not self._received_close_notify and not self.tcp.is_closing():
                plaintext = self._tls.read(_READ_BYTES)
                if plaintext:
                    cast("asyncio.Protocol", self.app).data_received(plaintext)
                else:
                    self._on_close_notify()
        except ssl.SSLWantReadError:
            self._flush()
        except ssl.SSLError:
            # Send the TLS alert with the reason, such as a missing certificate.
            self._flush()
            if self._sent_close_notify:
                # OpenSSL cannot decrypt data that the client sends after our close_notify. Discard
                # it rather than close, so that the client still receives our remaining output.
                self._is_discarding_input = True
            else:
                self.tcp.close()

    def eof_received(self) -> bool | None:
        """Close the connection: the client has disconnected."""
        return None

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the application, if the handshake was completed."""
        self._stop_timer()
        if self._unauthenticated is not None:
            self._unauthenticated.discard(self)
        if self._handshake_done:
            self.app.connection_lost(exc)

    def pause_writing(self) -> None:
        """Propagate backpressure to the application protocol."""
        self.app.pause_writing()

    def resume_writing(self) -> None:
        """Let the application protocol resume writing."""
        self.app.resume_writing()

    @property
    def tcp(self) -> asyncio.Transport:
        """The underlying TCP transport."""
        assert self._transport is not None
        return self._transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send data; the TCP transport buffers it."""
        if self._sent_close_notify or self.tcp.is_closing():
            return
        rest = memoryview(data)
        while rest:
            rest = rest[self._tls.write(rest) :]
        self._flush()

    def send_close_notify(self) -> None:
        """Send close_notify; the client may still send."""
        if self._sent_close_notify or not self._handshake_done or self.tcp.is_closing():
            return
        self._sent_close_notify = True
        with suppress(ssl.SSLError):  # raised until the client sends its own close_notify
            self._tls.unwrap()
        self._flush()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return information about the TLS session or the TCP connection."""
        if name == "sslcontext":
            return self._context
        if name == "ssl_object":
            return self._tls
        if name == "peercert":
            return self._tls.getpeercert()
        return self.tcp.get_extra_info(name, default)

    def _handshake(self) -> None:
        self._tls.do_handshake()
        self._flush()
        self._handshake_done = True
        self._stop_timer()
        self.app.connection_made(TlsTransport(self))

    def _on_close_notify(self) -> None:
        self._received_close_notify = True
        if not cast("asyncio.Protocol", self.app).eof_received():
            self.send_close_notify()
            self.tcp.close()

    def _flush(self) -> None:
        if self._outgoing.pending and not self.tcp.is_closing():
            self.tcp.write(self._outgoing.read())

    def _stop_timer(self) -> None:
        if self._handshake_timer is not None:
            self._handshake_timer.cancel()
            self._handshake_timer = None


class TlsTransport(asyncio.Transport):
    """The application's transport: it encrypts, and supports half-close."""

    def __init__(self, protocol: TlsProtocol) -> None:
        super().__init__()
        self._protocol = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `sslcontext`, `peercert`, or information from the TCP transport."""
        return self._protocol.get_extra_info(name, default)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Deliver further input to another protocol."""
        self._protocol.app = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        """Return the current protocol."""
        return self._protocol.app

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        """Encrypt and send data."""
        self._protocol.write(data)

    def can_write_eof(self) -> bool:
        """Return True: half-close is supported."""
        return True

    def write_eof(self) -> None:
        """Half-close the connection."""
        self._protocol.send_close_notify()

    def close(self) -> None:
        """Send close_notify, and close the connection once all data is sent."""
        self._protocol.send_close_notify()
        self._protocol.tcp.close()

    def abort(self) -> None:
        """Abort the connection."""
        self._protocol.tcp.abort()

    def is_closing(self) -> bool:
        """Return whether the connection is closed or closing."""
        return self._protocol.tcp.is_closing()

    def pause_reading(self) -> None:
        """Stop reading from the client."""
        self._protocol.tcp.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading from the client."""
        self._protocol.tcp.resume_reading()

    def is_reading(self) -> bool:
        """Return whether the transport is receiving data."""
        return self._protocol.tcp.is_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the high- and low-water marks for write flow control, in encrypted bytes."""
        self._protocol.tcp.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        """Return the number of buffered encrypted bytes."""
        return self._protocol.tcp.get_write_buffer_size()
