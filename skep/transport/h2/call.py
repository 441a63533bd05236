"""One gRPC call: a bidirectional stream of messages, read and written in batches."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from google.protobuf.message import Message

from skep.api.access.request import AccessRequest
from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.process.notifier import Notifier
from skep.transport.core.messages import PREFIX_BYTES, add_prefix, peek_message
from skep.transport.h2.limits import ProtocolViolation

if TYPE_CHECKING:
    from skep.transport.h2.connection import Http2Connection

# A stream's flow-control window, which bounds the memory of a call's unread messages.
WINDOW_BYTES = 2 << 20
MESSAGE_LIMIT_BYTES = 16 << 20

Headers = Sequence[tuple[str, str]]


class Call:
    """A gRPC call, on the client or the server side. `headers` are the request headers.

    The connection calls `end_stream`, if it is set, once it has sent all of `unsent`. A server sets
    `access` to the `AccessRequest` with which the call was authorized.
    """

    def __init__(self, connection: Http2Connection, stream_id: int, headers: Headers) -> None:
        self._connection = connection
        self.stream_id = stream_id
        self.headers = headers
        self.trailers: dict[str, str] = {}
        self.access: AccessRequest | None = None
        self.render: Callable[[Message], Message] = lambda message: message
        """Redacts the parts of a response that the caller may not see."""
        self.unsent = bytearray()
        self.end_stream: Callable[[], None] | None = None
        self._pending = bytearray()
        self._messages: list[bytes] = []
        self._unacknowledged_bytes = 0  # received, and not yet returned to the peer's window
        self._delivered_bytes = 0  # the portion that the last `receive` returned
        self._changed = Notifier()
        self._error: SkepError | None = None
        self.is_input_ended = False
        self.is_ended = False

    @property
    def pending_bytes(self) -> int:
        """The number of bytes buffered for a partially received message."""
        return len(self._pending)

    def header(self, name: str) -> str:
        """Return the first value of a header, "" if it is absent."""
        return next((value for key, value in self.headers if key == name), "")

    def send_nowait(self, *messages: bytes) -> None:
        """Queue messages without blocking on flow control."""
        if not self.is_ended:
            self.unsent += b"".join(map(add_prefix, messages))
            self._connection.flush(self)

    def finish(self) -> None:
        """Half-close the stream once the queued messages are sent."""
        if not self.is_ended:
            self._connection.finish(self)

    async def send(self, *messages: bytes) -> None:
        """Send messages, and wait until the connection has accepted all of them.

        Errors:  the error that ended the call; Unavailable if the peer has closed the stream.
        """
        self.send_nowait(*messages)
        while self.unsent:
            if self.is_ended:
                self._raise_for_status()
                raise Unavailable("the client closed the stream")
            await self._changed.wait()

    async def receive(self) -> list[bytes]:
        """Wait for messages, and return all that have arrived; [] after the last one.

        The previous batch now counts as processed, so its bytes return to the peer's window.
        Errors:  the error that ended the call.
        """
        self._acknowledge(self._delivered_bytes)
        self._delivered_bytes = 0
        while not self._messages:
            if self.is_input_ended:
                self._raise_for_status()
                return []
            await self._changed.wait()
        messages, self._messages = self._messages, []
        self._delivered_bytes = self._unacknowledged_bytes
        return messages

    async def receive_one(self) -> bytes:
        """Return the only message of a unary call. Errors: as `receive`; InvalidArgument."""
        messages = await self.receive()
        while len(messages) == 1 and (more := await self.receive()):
            messages += more
        if len(messages) != 1:
            raise InvalidArgument(f"the client sent {len(messages)} messages instead of one")
        return messages[0]

    def feed(self, data: bytes) -> None:
        """Accept the payload of a DATA frame. Errors: ProtocolViolation."""
        self._unacknowledged_bytes += len(data)
        self._pending += data
        try:
            while (message := peek_message(self._pending, MESSAGE_LIMIT_BYTES)) is not None:
                self._messages.append(message)
                del self._pending[: PREFIX_BYTES + len(message)]
        except SkepError as error:
            raise ProtocolViolation(error.message) from error
        if self._messages:
            self._changed.notify()
        else:
            # Acknowledge a partial message now, because it may be larger than the window.
            self._acknowledge(self._unacknowledged_bytes - self._delivered_bytes)

    def wake(self) -> None:
        """Wake the tasks that wait in `send` or `receive`."""
        self._changed.notify()

    def end_input(self) -> None:
        """Record that the peer will send no more messages."""
        self.is_input_ended = True
        self._changed.notify()

    def end(self, error: SkepError | None) -> None:
        """End the call with `error`, or None for success. Later calls do nothing."""
        if not self.is_ended:
            self.is_ended = True
            self._error = error
            self.end_input()

    def _raise_for_status(self) -> None:
        if self._error is not None:
            raise self._error

    def _acknowledge(self, size: int) -> None:
        if size and not self.is_input_ended:
            self._unacknowledged_bytes -= size
            self._connection.update_window(self.stream_id, size)
