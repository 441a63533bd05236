"""The broker's queue of orders for a node."""

from __future__ import annotations

import asyncio

import pytest

from manager.dispatcher.agent_sessions import AgentSessions
from manager.tunnel.broker import _MAX_QUEUED_ORDERS, DialMessage, NodeBroker
from skep.api.errors import Unavailable
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL


async def test_node_that_does_not_read_its_orders_loses_its_stream() -> None:
    async with small_cluster(workers=1) as cluster:
        sessions = AgentSessions("m1", cluster.store, FakeClock())
        broker = NodeBroker(sessions)
        orders = broker.listen("w1", await sessions.register("w1", ARRIVAL), can_dial=True)
        first_order = asyncio.ensure_future(anext(aiter(orders)))
        await until(lambda: broker.is_listening("w1"))

        for _ in range(_MAX_QUEUED_ORDERS + 1):
            broker.order_dial("w1", DialMessage("m1", "10.0.0.1:2377"))

        with pytest.raises(Unavailable, match="does not read its orders"):
            await first_order
        assert not broker.is_listening("w1")
