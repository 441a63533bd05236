"""Record the leader's overload in the status of its node, which makes it an event."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.overload.core.lag import LagMeter
from manager.state.core.transaction import Transaction
from manager.state.queries.node_status import mark_overloaded
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock

_INTERVAL_S: Final = 2.0


async def announce_overload(
    node_id: str, store: ReplicatedStore, meter: LagMeter, clock: Clock
) -> None:
    """Keep the message in the status of the leader's node current, until cancelled."""

    def change(tx: Transaction, *, is_overloaded: bool) -> None:
        node = tx.nodes.get(node_id)
        if node is not None and (marked := mark_overloaded(node, is_overloaded)) is not node:
            tx.nodes.update(marked)

    while True:
        await clock.sleep(_INTERVAL_S)
        node = store.view().nodes.get(node_id)
        if node is not None and mark_overloaded(node, meter.is_overloaded) is not node:
            await store.update(partial(change, is_overloaded=meter.is_overloaded))
