"""The stream of the cluster's events."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from types import SimpleNamespace

import msgspec

from manager.monitoring.events.docker_events import stream_events
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.secrets import SecretSpec
from tests.fakes.clock import FakeClock
from tests.fakes.proposer import FakeProposer
from tests.fakes.small_cluster import NOW_NS, small_cluster

_MINUTE_NS = 60 * 10**9


async def test_restarted_manager_publishes_only_changes_made_since_its_start() -> None:
    async with small_cluster() as cluster:
        await create_object(cluster.env, SECRET, SecretSpec(Name="old", Data=b"x"))
        clock = FakeClock(NOW_NS + _MINUTE_NS)
        cluster.now_ns = clock.now_ns()
        await create_object(cluster.env, SECRET, SecretSpec(Name="new", Data=b"x"))
    store = ReplicatedStore(clock.now_ns)
    log = FakeProposer(store.apply)
    log.hold()
    env = SimpleNamespace(store=store, leadership=log, clock=clock)

    async with aclosing(stream_events(env)) as stream:
        first = asyncio.ensure_future(anext(stream))
        await asyncio.wait_for(log.arrived.wait(), 60)
        for _, data in cluster.log.entries:
            log.commit(data)
        log.release()
        lines = (await first).split(b"\n")

    assert [msgspec.json.decode(line)["Attributes"] for line in lines if line] == [{"name": "new"}]


async def test_change_between_the_given_time_and_the_request_is_published() -> None:
    async with small_cluster() as cluster:
        await create_object(cluster.env, SECRET, SecretSpec(Name="old", Data=b"x"))
        cluster.now_ns = since_ns = NOW_NS + _MINUTE_NS
        await create_object(cluster.env, SECRET, SecretSpec(Name="new", Data=b"x"))
        clock = FakeClock(since_ns + _MINUTE_NS)
        env = SimpleNamespace(store=cluster.env.store, leadership=cluster.log, clock=clock)

        async with aclosing(stream_events(env, since_ns)) as stream:
            lines = (await anext(stream)).split()

    assert [msgspec.json.decode(line)["Attributes"] for line in lines] == [{"name": "new"}]
