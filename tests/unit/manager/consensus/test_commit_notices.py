"""Appends without entries during and outside a burst of proposals."""

from __future__ import annotations

import asyncio

from manager.consensus.commit_notices import CommitNoticeFilter
from manager.core.raft.messages import Entry, Message, MessageKind

NOTICE = Message(kind=MessageKind.APPEND, to=2, sender=1, commit=5)
APPEND = Message(kind=MessageKind.APPEND, to=2, sender=1, commit=5, entries=(Entry(index=6),))
READ_REPLY = Message(kind=MessageKind.READ_INDEX_REPLY, to=2, sender=1, index=5)


def send_after(proposals: int, *messages: Message) -> asyncio.Queue[Message]:
    sent = asyncio.Queue[Message]()
    notices = CommitNoticeFilter(sent.put_nowait)
    for _ in range(proposals):
        notices.count_proposal(0)
    for message in messages:
        notices.send(message)
    return sent


def drain(sent: asyncio.Queue[Message]) -> list[Message]:
    return [sent.get_nowait() for _ in range(sent.qsize())]


async def test_notice_of_a_single_write_is_sent_at_once() -> None:
    assert drain(send_after(1, NOTICE)) == [NOTICE]


async def test_next_append_of_a_burst_replaces_the_notice() -> None:
    assert drain(send_after(100, NOTICE, APPEND)) == [APPEND]


async def test_notice_precedes_the_reply_to_a_read() -> None:
    assert drain(send_after(100, NOTICE, READ_REPLY)) == [NOTICE, READ_REPLY]


async def test_last_notice_of_a_burst_is_sent_later() -> None:
    sent = send_after(100, NOTICE)

    assert sent.empty()
    assert await sent.get() == NOTICE
