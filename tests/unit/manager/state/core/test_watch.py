"""Watchers receive matching events once and in order, or an error if they lag behind."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.entry import Change
from manager.state.core.errors import LaggedBehind
from manager.state.core.state import empty_state
from manager.state.core.tables import SERVICES, TASKS
from manager.state.core.watch import Mailbox, Watchers, WatchFilter
from skep.api.types.tasks import TaskState
from tests.unit.manager.state.core.builders import apply_entry, encode_entry, service, task

WEB = service("s1", "web")


class Feed:
    """A changing state and its watchers."""

    def __init__(self, history_events: int = 100) -> None:
        self.state = empty_state()
        self.watchers = Watchers(0, history_events)
        self.woken = 0

    def watch(self, *matches: WatchFilter[Any], **options: int) -> Mailbox:
        return self.watchers.add(matches, self.wake, **options)

    def wake(self) -> None:
        self.woken += 1

    def change(self, *changes: Change[object]) -> None:
        result = apply_entry(self.state, encode_entry(self.state, *changes), self.state.version + 1)
        self.state = result.state
        self.watchers.publish(result.state.version, result.events)


def create_task(object_id: str, node_id: str = "") -> Change[object]:
    return lambda tx: tx.tasks.create(task(object_id, WEB, node_id=node_id))


def move_task(object_id: str, node_id: str) -> Change[object]:
    return lambda tx: tx.tasks.update(replace(tx.tasks.require(object_id), node_id=node_id))


def ids(events: list[StoreEvent]) -> list[str]:
    return [event.object.id for event in events]


def test_watcher_that_extends_its_list_gives_no_event_to_another() -> None:
    feed = Feed()
    batching = feed.watch(WatchFilter(TASKS), WatchFilter(SERVICES))
    other = feed.watch(WatchFilter(TASKS))
    feed.change(create_task("a"))
    feed.change(lambda tx: tx.services.create(WEB))

    batch = batching.take()
    batch += batching.take()

    assert ids(other.take()) == ["a"]


def test_the_events_of_a_command_come_as_one_list() -> None:
    feed = Feed()
    mailbox = feed.watch(WatchFilter(TASKS))

    feed.change(create_task("a"), create_task("b"), lambda tx: tx.services.create(WEB))
    feed.change(create_task("c"))

    assert [ids(mailbox.take()) for _ in range(3)] == [["a", "b"], ["c"], []]
    assert feed.woken == 1


def test_a_watcher_of_several_kinds_sees_them_in_order() -> None:
    feed = Feed()
    mailbox = feed.watch(WatchFilter(TASKS), WatchFilter(SERVICES))

    feed.change(create_task("a"), lambda tx: tx.services.create(WEB), create_task("b"))

    assert ids(mailbox.take()) == ["a", "s1", "b"]


def test_a_task_that_leaves_a_node_is_seen_there_a_last_time() -> None:
    feed = Feed()
    first, second = (feed.watch(WatchFilter(TASKS, keys={"node": n})) for n in ("n1", "n2"))

    feed.change(create_task("a", "n1"), create_task("b", "n3"))
    feed.change(move_task("a", "n2"))

    assert [ids(first.take()), ids(first.take())] == [["a"], ["a"]]
    assert [ids(second.take()), ids(second.take())] == [["a"], []]


def test_one_object_can_be_watched() -> None:
    feed = Feed()
    mailbox = feed.watch(WatchFilter(TASKS, id="b", actions=frozenset({Action.REMOVE})))
    feed.change(create_task("a"), create_task("b"))

    feed.change(lambda tx: tx.tasks.remove("a"), lambda tx: tx.tasks.remove("b"))

    (event,) = mailbox.take()
    assert (event.object.id, event.action, event.version) == ("b", Action.REMOVE, 2)


def test_where_predicate_filters_events() -> None:
    feed = Feed()
    mailbox = feed.watch(
        WatchFilter(
            TASKS, where=lambda stored: stored.desired_state is TaskState.NEW and stored.id > "a"
        )
    )

    feed.change(create_task("a"), create_task("b"))

    assert ids(mailbox.take()) == ["b"]


def test_event_that_matches_two_filters_is_delivered_once() -> None:
    feed = Feed()
    mailbox = feed.watch(
        WatchFilter(TASKS, keys={"node": "n1"}),
        WatchFilter(TASKS, id="a"),
        WatchFilter(TASKS, keys={"node": "n2"}),
    )
    feed.change(create_task("a", "n1"))

    feed.change(move_task("a", "n2"))

    assert [ids(mailbox.take()) for _ in range(3)] == [["a"], ["a"], []]


def test_history_is_replayed_since_a_version() -> None:
    feed = Feed()
    for name in "abc":
        feed.change(create_task(name))

    mailbox = feed.watch(WatchFilter(TASKS), since=1)
    feed.change(create_task("d"))

    assert [ids(mailbox.take()) for _ in range(3)] == [["b"], ["c"], ["d"]]


def test_replay_from_an_evicted_version_raises_lagged_behind() -> None:
    feed = Feed(history_events=2)
    for name in "abc":
        feed.change(create_task(name))

    assert ids(feed.watch(WatchFilter(TASKS), since=1).take()) == ["b"]
    with pytest.raises(LaggedBehind, match="after version 0 are no longer available"):
        feed.watch(WatchFilter(TASKS), since=0)


def test_slow_watcher_lags_behind_without_blocking_others() -> None:
    feed = Feed()
    slow = feed.watch(WatchFilter(TASKS), limit=2)
    other = feed.watch(WatchFilter(TASKS))

    for name in "abc":
        feed.change(create_task(name))

    with pytest.raises(LaggedBehind, match="more than 2 events are unread"):
        slow.take()
    assert [ids(other.take()) for _ in range(3)] == [["a"], ["b"], ["c"]]


def test_restored_snapshot_makes_all_watchers_lag_behind() -> None:
    feed = Feed()
    broad, narrow = feed.watch(WatchFilter(TASKS)), feed.watch(WatchFilter(TASKS, id="a"))

    feed.watchers.restart(9)

    for mailbox in (broad, narrow):
        with pytest.raises(LaggedBehind, match="replaced as a whole"):
            mailbox.take()
    with pytest.raises(LaggedBehind):
        feed.watch(WatchFilter(TASKS), since=8)


@pytest.mark.parametrize(
    "matches",
    [
        (WatchFilter(TASKS),),
        (WatchFilter(TASKS, id="a"), WatchFilter(TASKS, keys={"node": "n1"})),
        (WatchFilter(TASKS), WatchFilter(SERVICES, id="s1")),
    ],
)
def test_removed_watcher_gets_no_events_and_leaks_nothing(
    matches: tuple[WatchFilter[Any], ...],
) -> None:
    feed = Feed()
    mailbox = feed.watch(*matches)
    remaining = feed.watch(*matches)

    feed.watchers.remove(mailbox)
    feed.change(create_task("a", "n1"))
    assert mailbox.take() == []
    assert ids(remaining.take()) == ["a"]

    feed.watchers.remove(remaining)
    assert not feed.watchers._by_kind
    assert not feed.watchers._by_key
    assert {kind: used for kind, used in feed.watchers._index_refcounts.items() if used} == {}
