"""Ask the node of a standby copy for its last complete pass, which the store does not have."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from manager.data.operations.steps import run_step
from manager.state.core.query import View
from manager.state.objects.standby_copy import StandbyCopy
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import SkepError
from skep.api.types.data.volume_steps import ReadStandbyCopy, StandbyPass

_TIMEOUT_S: Final = 10.0


async def read_last_pass(
    open_stream: OpenStream, view: View, copy: StandbyCopy, indexes: Sequence[int]
) -> StandbyPass | None:
    """Return the last pass that has these volumes of a copy; None if its node does not answer."""
    step = ReadStandbyCopy(CopyID=copy.id, Indexes=[*indexes])
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            return await run_step(open_stream, view.nodes.require(copy.node_id), step, StandbyPass)
    except (SkepError, TimeoutError):
        return None
