"""The table that counts connections to targets: what is wanted of the kernel, and what is read."""

from __future__ import annotations

from api.types.connections import ConnectionCount
from engine.core.overlay.connections import ConnectionTable, Counters

ONE, OTHER = "10.0.7.2", "fd07::2"


def table() -> ConnectionTable:
    """Return a table that counts connections to a task of both families."""
    made = ConnectionTable("t", is_host=False)
    made.rebuild({ONE: "a", OTHER: "a"})
    return made


def counters(begun: int, answered: int = 0, refused: int = 0) -> Counters:
    """Return what the kernel counted at port 80 over IPv4."""
    key = ONE, 80
    return {"begun4": {key: begun}, "answered4": {key: answered}, "refused4": {key: refused}}


def test_a_target_that_comes_or_goes_is_one_element() -> None:
    made = table()

    assert made.change({ONE: "a"}) == f"delete element bridge t targets6 {{ {OTHER} }}"
    assert made.change({ONE: "a"}) == ""
    assert made.change({ONE: "a", OTHER: "a"}) == f"add element bridge t targets6 {{ {OTHER} }}"


def test_an_address_that_another_task_has_now_is_counted_anew() -> None:
    made = table()
    made.change({})

    text = made.change({ONE: "b"})

    assert text.startswith("add table bridge t\ndelete table bridge t")
    assert f"targets4 {{ {ONE} }}" in text


def test_only_sets_of_families_in_use_are_read() -> None:
    made = ConnectionTable("t", is_host=True)
    made.rebuild({ONE: "a"})

    assert made.sets == ("begun4", "answered4", "refused4")


def test_a_connection_without_an_answer_counts_after_some_reads() -> None:
    made = table()

    found = [made.read(counters(10, 6, 1)) for _ in range(3)]

    assert [counts["a", 80] for counts in found] == [
        ConnectionCount(10, 1, 0),
        ConnectionCount(10, 1, 0),
        ConnectionCount(10, 1, 3),
    ]


def test_answers_that_are_on_their_way_at_each_read_are_no_failures() -> None:
    """Under load there always are some, each time others."""
    made = table()

    found = [made.read(counters(100 * s, 100 * s - s % 2))["a", 80] for s in range(1, 10)]

    assert {count.unanswered for count in found} == {0}


def test_both_families_of_a_task_are_one_count() -> None:
    made = table()
    key = OTHER, 80

    found = made.read({**counters(3, 2, 1), "begun6": {key: 4}, "answered6": {key: 4}})

    assert found == {("a", 80): ConnectionCount(7, 1)}


def test_counts_of_a_target_that_is_gone_are_left_out() -> None:
    made = table()
    made.change({OTHER: "a"})

    assert made.read(counters(5)) == {}


def test_connections_from_the_ignored_link_are_not_counted() -> None:
    text = ConnectionTable("t", is_host=False, ignored_link="veth1").rebuild({ONE: "a"})

    assert 'iifname != "vx*" iifname != "veth1" jump requests' in text
