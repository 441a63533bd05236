"""The table that counts connections to targets: its transactions, and reading its counters."""

from __future__ import annotations

from engine.overlay.core.connections import ConnectionTable, Counters
from skep.api.types.deploys.connections import ConnectionCount

ONE, OTHER = "10.0.7.2", "fd07::2"


def table() -> ConnectionTable:
    """Return a table that counts connections to a task of both families."""
    counting = ConnectionTable("t", is_host=False)
    counting.rebuild({ONE: "a", OTHER: "a"})
    return counting


def counters(begun: int, answered: int = 0, refused: int = 0) -> Counters:
    """Return the kernel's counters for port 80 over IPv4."""
    key = ONE, 80
    return {"begun4": {key: begun}, "answered4": {key: answered}, "refused4": {key: refused}}


def test_added_or_removed_target_changes_one_element() -> None:
    counting = table()

    assert counting.update({ONE: "a"}) == f"delete element bridge t targets6 {{ {OTHER} }}"
    assert counting.update({ONE: "a"}) == ""
    assert counting.update({ONE: "a", OTHER: "a"}) == f"add element bridge t targets6 {{ {OTHER} }}"


def test_address_reused_by_another_task_rebuilds_the_table() -> None:
    counting = table()
    counting.update({})

    text = counting.update({ONE: "b"})

    assert text.startswith("add table bridge t\ndelete table bridge t")
    assert f"targets4 {{ {ONE} }}" in text


def test_only_sets_of_families_in_use_are_read() -> None:
    counting = ConnectionTable("t", is_host=True)
    counting.rebuild({ONE: "a"})

    assert counting.sets == ("begun4", "answered4", "refused4")


def test_connection_counts_as_unanswered_after_three_reads() -> None:
    counting = table()

    results = [counting.read(counters(10, 6, 1)) for _ in range(3)]

    assert [counts["a", 80] for counts in results] == [
        ConnectionCount(10, 1, 0),
        ConnectionCount(10, 1, 0),
        ConnectionCount(10, 1, 3),
    ]


def test_replies_in_transit_do_not_count_as_unanswered() -> None:
    """Under load, every read finds some pending connections, but different ones."""
    counting = table()

    results = [counting.read(counters(100 * s, 100 * s - s % 2))["a", 80] for s in range(1, 10)]

    assert {count.unanswered for count in results} == {0}


def test_counts_of_both_families_are_summed_per_task() -> None:
    counting = table()
    key = OTHER, 80

    results = counting.read({**counters(3, 2, 1), "begun6": {key: 4}, "answered6": {key: 4}})

    assert results == {("a", 80): ConnectionCount(7, 1)}


def test_counts_of_removed_target_are_omitted() -> None:
    counting = table()
    counting.update({OTHER: "a"})

    assert counting.read(counters(5)) == {}


def test_connections_from_the_ignored_link_are_not_counted() -> None:
    text = ConnectionTable("t", is_host=False, ignored_link="veth1").rebuild({ONE: "a"})

    assert 'iifname != "vx*" iifname != "veth1" jump requests' in text
