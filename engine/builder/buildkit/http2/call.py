"""One call of gRPC: messages both ways, many at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from api.errors import InvalidArgument, SkepError, Unavailable
from engine.builder.buildkit.http2.frames import BadFrame, ErrorCode, MessageReader, pack_message
from process.notifier import Notifier

# What the other end may send that is not read yet: it bounds the memory that a call takes.
WINDOW_BYTES = 2 << 20
MESSAGE_LIMIT_BYTES = 16 << 20

Headers = Sequence[tuple[str, str]]


class Line(Protocol):
    """The connection as its calls see it; streams are numbers."""

    def flush(self, call: Call) -> None:
        """Send as much of what a call has to send as the other end takes now."""

    def finish(self, call: Call) -> None:
        """Tell the other end that no messages follow those that a call has to send."""

    def give_back(self, stream: int, size: int) -> None:
        """Let the other end send so many bytes more."""


class Call:
    """A call, at either of its ends; `headers` are those that began it.

    `ending` gives the frames that follow the last message; the connection asks for them then.
    """

    def __init__(self, line: Line, stream: int, send_window: int, headers: Headers = ()) -> None:
        self._line = line
        self.stream = stream
        self.headers = headers
        self.send_window = send_window
        self.unsent = bytearray()
        self.ending: Callable[[], bytes] | None = None
        self._reader = MessageReader(MESSAGE_LIMIT_BYTES)
        self._messages: list[bytes] = []
        self._unreturned = 0  # bytes that came, and that the other end may not replace yet
        self._lent = 0  # the part of them that `receive` gave to its caller
        self._changed = Notifier()
        self._error: SkepError | None = None
        self.has_all = False  # the other end sends no more
        self.is_over = False

    @property
    def pending_bytes(self) -> int:
        """The size of the incomplete message that the call holds."""
        return self._reader.pending_bytes

    def header(self, name: str) -> str:
        """Return the first value of a header, "" where there is none."""
        return next((value for each, value in self.headers if each == name), "")

    def post(self, *messages: bytes) -> None:
        """Send messages without waiting for the other end; they are kept until it takes them."""
        if not self.is_over:
            self.unsent += b"".join(map(pack_message, messages))
            self._line.flush(self)

    def finish(self) -> None:
        """Send no more than what was posted."""
        if not self.is_over:
            self._line.finish(self)

    async def send(self, *messages: bytes) -> None:
        """Send messages; return when the connection has them all.

        Errors:  the status of the call, Unavailable when the other end has ended it.
        """
        self.post(*messages)
        while self.unsent:
            if self.is_over:
                self.check()
                raise Unavailable("the client has ended the call")
            await self._changed.wait()

    async def receive(self) -> list[bytes]:
        """Return all messages that came meanwhile; [] after the last one.

        What a call gave before counts as read then, and is replaced by the other end.
        Errors:  the status with which the call ended.
        """
        self._return_window(self._lent)
        self._lent = 0
        while not self._messages:
            if self.has_all:
                self.check()
                return []
            await self._changed.wait()
        found, self._messages = self._messages, []
        self._lent = self._unreturned
        return found

    async def receive_one(self) -> bytes:
        """Return the message of a call that has one. Errors: the status, InvalidArgument."""
        found = await self.receive()
        while len(found) == 1 and (more := await self.receive()):
            found += more
        if len(found) != 1:
            raise InvalidArgument(f"the client sent {len(found)} messages instead of one")
        return found[0]

    def check(self) -> None:
        """Raise the error with which the call ended, if it did."""
        if self._error is not None:
            raise self._error

    def take(self, data: bytes) -> None:
        """Take data from the connection. Errors: BadFrame."""
        self._unreturned += len(data)
        if self._unreturned > WINDOW_BYTES:
            raise BadFrame("more data than was agreed on", ErrorCode.FLOW_CONTROL_ERROR)
        if found := self._reader.feed(data):
            self._messages += found
            self._changed.notify()
        elif not self._messages:
            # A message may be longer than the window.
            self._return_window(self._unreturned - self._lent)

    def tell(self) -> None:
        """Wake those who wait for the call to go on."""
        self._changed.notify()

    def end_input(self) -> None:
        """Note that the other end sends no more."""
        self.has_all = True
        self._changed.notify()

    def end(self, error: SkepError | None) -> None:
        """Note how the call ended; only the first end counts."""
        if not self.is_over:
            self.is_over = True
            self._error = error
            self.end_input()

    def _return_window(self, size: int) -> None:
        if size and not self.has_all:
            self._unreturned -= size
            self._line.give_back(self.stream, size)
