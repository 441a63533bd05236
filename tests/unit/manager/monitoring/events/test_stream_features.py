"""Rollouts, stacks, drains and autoscaling in the event stream, on the manager's real loops."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NoReturn

import msgspec
import pytest
from msgspec.structs import replace

from manager.monitoring.events.core.filters import EventFilter, StreamQuery
from manager.monitoring.events.node_source import EventsEnv
from manager.monitoring.events.stream import ClusterEventStream, find_start
from manager.orchestrator.drain.operations import drain_node
from manager.rollouts.core.machine import RolloutCommand
from skep.api.access.principal import SYSTEM
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.monitoring.cluster_events import BOOKMARK, ClusterEvent
from skep.api.types.nodes import DrainRequest
from tests.fakes.access import build_rights
from tests.unit.manager.autoscale.simulation import QUERY, stack_spec
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack


@pytest.fixture
def shop() -> Iterator[Shop]:
    """Yield a cluster on which the stack `shop` was deployed a second ago."""
    cluster = Shop()
    cluster.deploy(stack(service("web", labels=CANARY), service("db")))
    cluster.wait(1)
    yield cluster
    cluster.close()


def read_events(
    shop: Shop, since_ns: int, rights: Rights | Unrestricted, **filters: str
) -> list[ClusterEvent]:
    async def read_barrier() -> None:
        pass

    async def open_stream(*_: object) -> NoReturn:
        raise AssertionError("the filter selects no events of nodes' engines")

    async def read() -> bytes:
        env = EventsEnv(shop.leader.store, read_barrier, open_stream, shop.clock)
        query = StreamQuery(
            start=find_start(env, "", since_ns),
            event_filter=EventFilter({key: [value] for key, value in filters.items()}, rights),
            follow=False,
            principal=SYSTEM,
        )
        return b"".join([chunk async for chunk in ClusterEventStream(env, query).iter_lines()])

    events = msgspec.json.Decoder(ClusterEvent).decode_lines(shop.call(read()))
    return [event for event in events if event.Type != BOOKMARK]


def test_rollout_has_an_event_for_each_state(shop: Shop) -> None:
    since_ns = shop.clock.now_ns()
    shop.deploy(stack(service("web", "v2", labels=CANARY), service("db")))
    shop.control("web", RolloutCommand.ABORT)
    shop.settle()

    events = read_events(
        shop, since_ns, UNRESTRICTED, type="service", service="shop_web", stack="shop"
    )

    rollout = [event for event in events if event.Action.startswith("rollout_")]
    assert [event.Action for event in rollout] == [
        "rollout_starting",
        "rollout_paused",
        "rollout_aborted",
    ]
    assert rollout[-1].Attributes["reason"] == "aborted by hand"


def test_failed_deploy_has_an_event_for_each_state(shop: Shop) -> None:
    since_ns = shop.clock.now_ns()
    shop.deploy(stack(service("web", labels=CANARY), service("db", BROKEN)))

    events = read_events(shop, since_ns, UNRESTRICTED, type="stack", stack="shop")

    assert [(event.Action, event.Attributes["revision"]) for event in events] == [
        ("deploying", "2"),
        ("rolling_back", "2"),
        ("rolled_back", "2"),
    ]
    assert events[-1].Attributes["reason"].startswith("service shop_db: ")


def test_drain_has_an_event_for_each_state(shop: Shop) -> None:
    since_ns = shop.clock.now_ns()
    shop.call(drain_node(shop.env, "w1", DrainRequest()))
    shop.wait(60)

    events = read_events(shop, since_ns, UNRESTRICTED, type="node", node="host-w1")

    assert [event.Attributes["drain.new"] for event in events] == ["moving", "complete"]
    assert events[0].Attributes["availability.new"] == "drain"


def test_scaling_decision_follows_the_update_of_its_service(shop: Shop) -> None:
    shop.leader.metrics.values["backlog"] = 42
    since_ns = shop.clock.now_ns()
    db = shop.get("db").spec
    labels = db.Labels | stack_spec({**QUERY, "max": 9}).Labels
    shop.update("db", replace(db, Labels=labels))
    shop.wait(30)

    *_, update, decision = read_events(shop, since_ns, UNRESTRICTED, type="service", stack="shop")

    assert (update.Action, update.Attributes["replicas.new"]) == ("update", "5")
    assert (decision.Action, decision.Service) == ("autoscale", "shop_db")
    assert decision.Attributes["reason"] == "query: 42 in all, target 10 per task"


@pytest.mark.parametrize("kind", ["service", "task", "stack"])
def test_reader_gets_only_the_events_of_its_scope(shop: Shop, kind: str) -> None:
    names = ("shop", "shop2", "sho")
    policy = AccessPolicy(
        Scopes=[AccessScope(Name=name) for name in names],
        Grants=[Grant(User=name, Role="viewer", Scope=name) for name in names],
    )
    since_ns = shop.clock.now_ns()
    shop.deploy(stack(service("web", labels=CANARY), service("db", "v2")))
    everything = read_events(shop, since_ns, UNRESTRICTED, type=kind)

    seen = [read_events(shop, since_ns, build_rights(policy, name), type=kind) for name in names]

    assert everything
    assert [len(events) for events in seen] == [len(everything), 0, 0]
