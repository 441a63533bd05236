"""A cached DNS answer equals a freshly computed one."""

from __future__ import annotations

import pytest

from engine.networks.core.dns import (
    FORWARD,
    MAX_CACHED_ANSWERS,
    AnswerCache,
    DnsDirectory,
    DnsEntry,
    DnsView,
    answer_query,
)
from engine.networks.core.dns_message import A
from tests.unit.engine.networks.core.dns_queries import pack_query

VIEW = DnsView(networks=(("n1", "front"),))


@pytest.fixture
def directory() -> DnsDirectory:
    """Return a network with web, and two containers with the alias pair."""
    names = DnsDirectory()
    names.put("c1", {"n1": DnsEntry(("web", "pair"), "10.1.0.2")})
    names.put("c2", {"n1": DnsEntry(("db", "pair"), "10.1.0.3")})
    return names


def test_cached_answer_gets_the_id_of_each_query(
    directory: DnsDirectory,
) -> None:
    cache = AnswerCache()
    first, second = pack_query("web", A), b"\x12\x34" + pack_query("web", A)[2:]

    answers = [cache.answer(query, directory, VIEW, 0) for query in (first, second, first)]

    assert [answer_query(query, directory, VIEW, 0) for query in (first, second, first)] == answers


def test_change_of_names_or_view_invalidates_the_cache(directory: DnsDirectory) -> None:
    """A container that moved must not be found at its old address."""
    cache = AnswerCache()
    cache.answer(pack_query("web", A), directory, VIEW, 0)

    directory.put("c1", {"n1": DnsEntry(("web",), "10.1.0.9")})
    moved = cache.answer(pack_query("web", A), directory, VIEW, 0)
    without_networks = cache.answer(pack_query("web", A), directory, DnsView(networks=()), 0)

    assert answer_query(pack_query("web", A), directory, VIEW, 0) == moved
    assert without_networks is FORWARD


def test_round_robin_answers_are_not_cached(directory: DnsDirectory) -> None:
    cache = AnswerCache()

    answers = [
        cache.answer(pack_query("pair", A), directory, VIEW, rotation) for rotation in range(4)
    ]

    assert [
        answer_query(pack_query("pair", A), directory, VIEW, rotation) for rotation in range(4)
    ] == answers
    assert answers[0] != answers[1]


def test_cache_size_is_bounded(directory: DnsDirectory) -> None:
    """A hostile container can send any number of distinct queries."""
    cache = AnswerCache()

    for number in range(3 * MAX_CACHED_ANSWERS):
        cache.answer(pack_query(f"x{number}.front_", A), directory, VIEW, 0)
        cache.answer(pack_query("web", A) + number.to_bytes(4), directory, VIEW, 0)

    assert len(cache._answers) <= MAX_CACHED_ANSWERS
