"""Appends during and outside a burst of proposals. Member 2 is in the quorum, and 3 is spare."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from manager.raft.append_batcher import MAX_HELD_BYTES, AppendBatcher
from manager.raft.core.messages import Entry, Message, MessageKind


def append(to: int, after: int, count: int, commit: int = 5) -> Message:
    entries = tuple(Entry(index=after + 1 + offset) for offset in range(count))
    return Message(
        kind=MessageKind.APPEND, to=to, sender=1, index=after, commit=commit, entries=entries
    )


NOTICE = append(2, 5, 0)
APPEND = append(2, 5, 1)
READ_REPLY = Message(kind=MessageKind.READ_INDEX_REPLY, to=2, sender=1, index=5)


def send_after(proposals: int, *messages: Message) -> asyncio.Queue[Message]:
    sent = asyncio.Queue[Message]()
    batcher = AppendBatcher(sent.put_nowait, has_quorum_without=lambda member: member == 3)
    for _ in range(proposals):
        batcher.count_proposal(0)
    for message in messages:
        batcher.send(message)
    return sent


def drain(sent: asyncio.Queue[Message]) -> list[Message]:
    return [sent.get_nowait() for _ in range(sent.qsize())]


async def test_appends_of_a_single_write_are_sent_at_once() -> None:
    assert drain(send_after(1, NOTICE, append(3, 5, 1))) == [NOTICE, append(3, 5, 1)]


async def test_next_append_of_a_burst_replaces_the_notice() -> None:
    assert drain(send_after(100, NOTICE, APPEND)) == [APPEND]


async def test_notice_precedes_the_reply_to_a_read() -> None:
    assert drain(send_after(100, NOTICE, READ_REPLY)) == [NOTICE, READ_REPLY]


async def test_last_notice_of_a_burst_is_sent_later() -> None:
    sent = send_after(100, NOTICE)

    assert sent.empty()
    assert await sent.get() == NOTICE


async def test_spare_follower_gets_a_burst_later_in_one_append() -> None:
    sent = send_after(100, append(3, 5, 1), append(3, 6, 0, commit=6), append(3, 6, 2, commit=6))

    assert sent.empty()
    assert await sent.get() == append(3, 5, 3, commit=6)


@pytest.mark.parametrize(
    "later", [append(3, 5, 1), append(3, 7, 1), replace(append(3, 6, 1), term=2)]
)
async def test_appends_that_do_not_join_up_are_not_merged(later: Message) -> None:
    sent = send_after(100, append(3, 5, 1), later)

    assert [await sent.get(), await sent.get()] == [append(3, 5, 1), later]


async def test_large_append_is_not_held() -> None:
    large = replace(append(3, 5, 0), entries=(Entry(index=6, data=bytes(MAX_HELD_BYTES)),))

    assert drain(send_after(100, large)) == [large]
