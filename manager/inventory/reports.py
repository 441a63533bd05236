"""Store a node's report of its named volumes."""

from __future__ import annotations

from manager.inventory.core.changes import build_reply, plan_changes
from manager.state.interface import Store
from skep.api.errors import InvalidArgument
from skep.api.types.data.node_volumes import (
    MAX_TEXT_LENGTH,
    InventoryReply,
    InventoryReport,
    build_report,
)


async def store_report(store: Store, node_id: str, report: InventoryReport) -> InventoryReply:
    """Store the volumes that a report lists, if any, up to the node's limit.

    Errors:  InvalidArgument, NoSuchNode, and any error of `Store.batch`.
    """
    view = store.view()  # up to date, since this leader committed the node's registration
    reply = build_reply(view, node_id)
    if report.Volumes is None or not reply.MaxVolumes:
        return reply
    if len(report.Volumes) > reply.MaxVolumes:  # the cluster has grown since the last reply
        report = build_report(report.Volumes, reply.MaxVolumes)
    for volume in report.Volumes or ():
        texts = (volume.Name, volume.Driver, volume.Storage, volume.CreatedAt, volume.Owner)
        if (
            max(map(len, (*texts, volume.CopyOf, volume.Writer, volume.PreviewID)))
            > MAX_TEXT_LENGTH
        ):
            raise InvalidArgument(
                f"a field of a reported volume is longer than {MAX_TEXT_LENGTH} characters"
            )
    await store.batch(plan_changes(view, node_id, report))
    return build_reply(store.view(), node_id)
