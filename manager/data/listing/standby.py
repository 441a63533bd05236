"""Add the standby copies to the rows of `skep volume ls`, with the times from their nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.data.operations.standby_reads import read_last_pass
from manager.data.standby.core.findings import check_standby_copies
from manager.state.core.query import View
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.standby_copies import list_standby_copies
from manager.state.queries.volume_ids import list_volume_claims
from manager.tunnel.tunnels import OpenStream
from skep.api.types.data.volume_listing import ListedStandby, ListedVolume
from skep.process.times import to_api_time

_MAX_CONCURRENT_READS: Final = 16


async def add_standby_copies(
    open_stream: OpenStream, view: View, rows: Sequence[ListedVolume], now_ns: int
) -> list[ListedVolume]:
    """Return the rows, each with its newest standby copy and that copy's problem."""
    if not (len(view.standby_copies) or view.services.count(standby="labelled")):
        return [*rows]
    findings = await asyncio.to_thread(lambda: [*check_standby_copies(view, now_ns)])
    problems = {(f.Name, f.Stack): f.Reason for f in findings if f.Reason.startswith("standby-")}
    slots = asyncio.Semaphore(_MAX_CONCURRENT_READS)

    async def add(row: ListedVolume) -> ListedVolume:
        standby = ListedStandby(Problem=problems.get((row.Name, row.Stack), ""))
        # After a move to the copy's node, that copy protects nothing.
        home_ids = {claim.node_id for claim in list_volume_claims(view, row.Name, row.Stack)}
        copies = list_standby_copies(view, row.Name, row.Stack)
        if copies := [pair for pair in copies if pair[0].node_id not in home_ids]:
            copy, index = max(copies, key=lambda pair: is_up(view.nodes.get(pair[0].node_id)))
            async with slots:
                last = await read_last_pass(open_stream, view, copy, [index])
            stored = to_api_time(copy.time_ns) if copy.time_ns else ""
            node_name = get_node_name(view, copy.node_id)
            standby = replace(standby, Node=node_name, Time=last.Time if last else stored)
        return replace(row, Standby=standby)

    return await asyncio.gather(*map(add, rows))
