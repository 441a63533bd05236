"""The servers of a route."""

from __future__ import annotations

import pytest

from engine.gateway.core.haproxy.backends import (
    build_servers,
    is_retryable_backend,
    needs_trailer_filter,
)
from engine.gateway.core.haproxy.entries import ROUTES, EntryKey, build_entries
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HttpRoute, Split, TaskProtocol


def slot_with(slot: RouteSlot, *tasks: str, **http: object) -> RouteSlot:
    addresses = dict.fromkeys(tasks, "10.0.0.1")
    route = ProxyRoute(service_id="web", http=HttpRoute(port=80, **http), tasks=addresses)
    return slot.with_route(route, frozenset())


def protocols(slot: RouteSlot) -> dict[str, list[str]]:
    servers = build_servers(slot).items()
    return {backend: [name[-2:] for name in names] for backend, names in servers if names}


@pytest.mark.parametrize(
    ("protocol", "expected"),
    [
        (TaskProtocol.AUTO, {"7.stable": ["h1"], "7.grpc": ["h2"]}),
        (TaskProtocol.HTTP1, {"7.stable": ["h1"]}),
        (TaskProtocol.H2C, {"7.stable": ["h2"], "7.grpc": ["h2"]}),
    ],
)
def test_protocol_decides_the_servers(protocol: TaskProtocol, expected: object) -> None:
    assert protocols(slot_with(RouteSlot(number=7), "a", protocol=protocol)) == expected


@pytest.mark.parametrize(
    ("tasks", "repeats", "expected"),
    [("abc", True, ["7.stable.repeatable"]), ("ac", True, []), ("abc", False, [])],
)
def test_only_a_side_with_a_spare_task_repeats_requests_and_only_if_asked(
    tasks: str, repeats: bool, expected: list[str]
) -> None:
    split = Split(period="p", share=5, canaries=("c",))
    slot = slot_with(RouteSlot(number=7), *tasks, split=split, repeats_requests=repeats)

    plan = build_entries(slot)[EntryKey(ROUTES, str(slot.serial))]

    assert list(filter(is_retryable_backend, plan.split("~"))) == expected


def test_only_a_split_uses_backends_that_read_trailers() -> None:
    split = Split(period="p", share=5, canaries=("b",))
    steady, divided = (slot_with(RouteSlot(number=7), "a", "b", split=s) for s in (None, split))

    assert list(filter(needs_trailer_filter, protocols(steady))) == []
    assert list(filter(needs_trailer_filter, protocols(divided))) == [
        "7.stable.grpc",
        "7.canary.grpc",
    ]


def test_new_task_inherits_its_predecessors_protocol_until_probed() -> None:
    probed = slot_with(RouteSlot(number=7), "a").with_probes({"a": False})
    replaced = slot_with(slot_with(probed), "b")

    assert protocols(replaced)["7.stable"] == ["h2"]
    assert replaced.with_probes({"b": True}).speaks_http1 == {"b": True}
