"""Start a takeover, and find the files that it has left on a node that returns."""

from __future__ import annotations

from functools import partial

import structlog

from manager.data.core.standby_plans import StandbyPlan
from manager.data.restores.standby import read_offers
from manager.data.standby.core.takeover import LeftData, record_left_files, start_takeover
from manager.data.standby.passes import StandbyEnv
from manager.state.queries.volume_ids import list_volume_claims
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.types.data.volume_steps import FindLeftFiles, LeftFiles, VolumeDefinition
from skep.process.times import to_api_time

log = structlog.get_logger(__name__)


async def take_over(env: StandbyEnv, plan: StandbyPlan) -> None:
    """Start the restore of a plan's volumes from their copies. Errors: Conflict, Unavailable."""
    offers = await read_offers(env.open_stream, env.store.view(), plan.group, plan.owner)
    id_ = new_object_id()
    await env.store.update(partial(start_takeover, seen=plan, offers=offers, operation_id=id_))
    log.warning("volume.takeover_started", id=id_, volumes=plan.names, node_id=plan.group.node_id)


async def compare_left_data(env: StandbyEnv, left: LeftData) -> None:
    """Compare a kept copy with its volume, and store the result. Errors: SkepError."""
    view, name, node_id = env.store.view(), left.volume.name, left.operation.source_node_id
    if not (claims := list_volume_claims(view, name, left.volume.owner)):
        raise Conflict(f"{name} has no home")
    id_, home_id = f"{left.operation.id}-{left.number}", claims[0].node_id
    source = await env.offer(view, id_, home_id, node_id, [VolumeDefinition(Name=name)])
    step = FindLeftFiles(
        OperationID=id_,
        Source=source,
        KeptName=left.kept_name,
        Since=to_api_time(left.source.time_ns),
    )
    files = await env.step(view, node_id, step, LeftFiles)
    await env.withdraw(view, id_, home_id)
    await env.store.update(partial(record_left_files, left=left, files=files))
