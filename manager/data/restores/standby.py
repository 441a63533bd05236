"""Find the standby copies that a recovery can take, and seal those that it has chosen."""

from __future__ import annotations

from functools import partial

from manager.data.core.groups import DataGroup
from manager.data.operations.driver import OperationRun
from manager.data.operations.standby_reads import read_last_pass
from manager.data.restores.core.standby import (
    StandbyOffer,
    build_offer,
    get_volume_owner,
    list_usable_copies,
    map_open_copies,
    record_seal,
)
from manager.state.core.query import View
from manager.tunnel.tunnels import OpenStream
from skep.api.types.data.volume_steps import ReadStandbyCopy, StandbyPass


async def read_offers(
    open_stream: OpenStream, view: View, group: DataGroup, owner: str
) -> dict[str, StandbyOffer]:
    """Return the newest complete copy of each of a group's volumes, preferring available ones."""
    indexes: dict[str, list[int]] = {}
    for name in group.sources:
        stack = get_volume_owner(group, name, owner)
        for copy, index in list_usable_copies(view, group, name, stack):
            indexes.setdefault(copy.id, []).append(index)
    offers = []
    for copy in map(view.unfiltered.standby_copies.require, indexes):
        last = await read_last_pass(open_stream, view, copy, indexes[copy.id])
        for index in indexes[copy.id]:
            if offer := build_offer(copy, index, last):
                offers.append((copy.volumes[index].name, offer))
    return dict(sorted(offers, key=lambda pair: (pair[1].is_available, pair[1].source.time_ns)))


async def seal_copies(run: OperationRun) -> None:
    """End the passes of the copies that a restore takes, and store their last complete ones."""
    for copy_id, indexes in map_open_copies(run.operation).items():
        step = ReadStandbyCopy(OperationID=copy_id, CopyID=copy_id, Indexes=indexes)
        last = await run.step(run.operation.target_node_id, step, StandbyPass)
        await run.update(partial(record_seal, copy_id, last))
