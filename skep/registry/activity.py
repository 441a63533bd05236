"""Let the caller of a pull see which server it waits for, and whether bytes still arrive.

The record travels in a context variable, so it covers all the tasks that the pull starts.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field


@dataclass(slots=True)
class RegistryActivity:
    """The network waits of one operation.

    awaited_hosts:  the server of each wait in progress, the oldest first.
    answer_count:   the responses and chunks that have arrived.
    """

    awaited_hosts: list[str] = field(default_factory=list)
    answer_count: int = 0

    def create_context(self) -> Context:
        """Return the context for a task whose requests are recorded here."""
        context = copy_context()
        context.run(_activity.set, self)
        return context


_activity: ContextVar[RegistryActivity | None] = ContextVar("registry_activity", default=None)


@contextmanager
def record_wait(host: str, *, is_answered: bool = True) -> Iterator[None]:
    """Record a wait for a server. With `is_answered`, its success counts as progress."""
    if (activity := _activity.get()) is None:
        yield
        return
    activity.awaited_hosts.append(host)
    try:
        yield
        activity.answer_count += is_answered
    finally:
        activity.awaited_hosts.remove(host)


async def record_chunks(host: str, chunks: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    """Yield the chunks of a body. The time that the caller takes for one is not a wait."""
    iterator = aiter(chunks)
    while True:
        with record_wait(host):
            chunk = await anext(iterator, None)
        if chunk is None:
            return
        yield chunk
