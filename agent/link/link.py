"""Call the rows of `protos/calls.py` on a manager."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from typing import Any, Final, Never, TypeVar

import structlog

from agent.link.connection import Connection
from protos.call import FIRST_RELEASE, Call, Callers, NotAllowed, TypedMethod, Upload, Watch
from skep.api.errors import Overloaded, SkepError, Unavailable, Unsupported
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.supervisor import Loop
from skep.process.tasks import wait_forever

log = structlog.get_logger(__name__)

RequestT = TypeVar("RequestT")
ResponseT = TypeVar("ResponseT")

_REPORT_BACKOFF: Final = Backoff(initial_s=0.5, max_s=60.0)


class StreamClosed(Unavailable):
    """The manager accepted the session but sent nothing, or closed a stream without an error."""

    def __init__(self) -> None:
        super().__init__("the manager closed the session or sent no message")


class LeaderTooOld(Unsupported):
    """The manager lacks a method. That cannot change during a session."""

    def __init__(self, release: str) -> None:
        super().__init__(f"the leader runs a release before {release}: upgrade the managers")


@dataclass(frozen=True, slots=True)
class Link:
    """A connection to a manager, with the session that it carries; "" before the registration.

    The methods raise the manager's errors: NotFound if the session or the node no longer exists,
    Forbidden or Unauthenticated if the node is refused, and LeaderTooOld.
    """

    connection: Connection
    clock: Clock
    random: RandomSource
    session_id: str = ""
    is_relayed: bool = False

    async def call(
        self, row: Call[RequestT, ResponseT], request: RequestT, timeout_s: float | None = None
    ) -> ResponseT:
        """Return the response to a request. Errors: also Expired after the row's time-out."""
        with _detect_old_leader(row):
            data = row.encode_request(request)
            response = await self.connection.call(row.path, data, timeout_s or row.timeout_s)
        return row.decode_response(response)

    async def watch(
        self, row: Watch[RequestT, ResponseT], request: RequestT
    ) -> AsyncIterator[ResponseT]:
        """Yield a stream's messages. Errors: also StreamClosed when the stream ends.

        A session loop lets the errors pass: it is then restarted, and opens the stream again.
        """
        with _detect_old_leader(row):
            async with aclosing(
                self.connection.watch(row.path, row.encode_request(request))
            ) as stream:
                async for data in stream:
                    yield row.decode_response(data)
                    del data  # the stream may now be idle for days
        raise StreamClosed

    async def upload(
        self, row: Upload[RequestT, ResponseT], requests: AsyncIterator[RequestT]
    ) -> ResponseT:
        """Send a stream of requests, and return the response."""
        with _detect_old_leader(row):
            encoded = (row.encode_request(request) async for request in requests)
            response = await self.connection.upload(row.path, encoded)
        return row.decode_response(response)

    async def report(
        self,
        row: Call[RequestT, ResponseT],
        build: Callable[[], Awaitable[RequestT]],
        wait_for_change: Callable[[RequestT], Awaitable[object]],
        *,
        assumed: RequestT | None = None,
        repeats: bool = False,
        on_response: Callable[[ResponseT], None] = lambda _response: None,
    ) -> Never:
        """Send the newest report whenever it changes, and retry with a back-off, until cancelled.

        wait_for_change:  is given the last report, and returns when that may be outdated.
        assumed:          the report that the leader assumes for a new session; it is not sent.
        repeats:          send a report after each wait, even an unchanged one.

        A leader that is too old for the report gets it only once.
        """
        sent, failures = assumed, 0
        while True:
            if (request := await build()) != sent or repeats:
                try:
                    response = await self.call(row, request)
                except LeaderTooOld:
                    await wait_forever()
                except SkepError as error:
                    log.debug("link.not_reported", method=row.path, error=error.message)
                    sent, failures = None, failures + 1  # the leader may have stored it anyway
                    await self.clock.sleep(_REPORT_BACKOFF.delay_s(failures, self.random()))
                    continue
                sent, failures = request, 0
                on_response(response)
            await wait_for_change(request)

    async def wait_out(self, error: Overloaded) -> None:
        """Wait as long as an overloaded leader has asked, with jitter."""
        await self.clock.sleep(error.retry_after_s + self.random())


async def run_if_supported(loop: Loop) -> None:
    """Run a session loop. If the leader is too old for it, stay idle until the session ends."""
    try:
        await loop()
    except LeaderTooOld as error:
        log.debug("link.not_supported", reason=error.message)
        await wait_forever()


@contextmanager
def _detect_old_leader(row: TypedMethod[Any, Any]) -> Iterator[None]:
    # Older managers refuse a method that their table lacks, or answer that they have none.
    try:
        yield
    except (Unsupported, NotAllowed) as error:
        is_role_refused = isinstance(error, NotAllowed) and row.callers is Callers.MANAGERS
        if row.since == FIRST_RELEASE or is_role_refused:
            raise
        raise LeaderTooOld(row.since) from error
