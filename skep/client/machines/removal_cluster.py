"""Ask the managers what a removal will do, and which of a node's data other nodes have."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from skep.api.labels.table.http import HTTP_HOST
from skep.api.types.cluster.drain_plans import DrainPlan
from skep.api.types.data.claims import ClaimStatus
from skep.api.types.data.volume_listing import CopyPruneRequest, PrunedCopy
from skep.api.types.data.volume_operations import MoveRequest, VolumeOperationStatus
from skep.api.types.distribution.image_cleanup import ClusterImage, ClusterImageList
from skep.api.types.nodes import Node
from skep.api.types.services import Service
from skep.api.types.swarm import Swarm
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.machines.core.local_data import select_moved_copies, select_spare_images
from skep.client.machines.core.removal_state import ClusterState, Target
from skep.process.times import DAY_NS

NO_DEADLINE_NS: Final = 7 * DAY_NS
"""The longest deadline of a drain. A removal waits, rather than stop a task by force."""


def survey_cluster(
    api: ApiClient, nodes: Sequence[Node], targets: Sequence[Target]
) -> ClusterState:
    """Return the claims, and dry runs of the moves and the drain. Errors: SkepError."""
    cluster = ClusterState(
        nodes=nodes,
        claims=fetch_claims(api),
        labels=api.get("/swarm", Swarm).Spec.Labels or {},
        has_public_ports=any(map(_is_public, api.get("/services", list[Service]))),
    )
    node_ids = list_drainable_ids(targets)
    if not node_ids or len(nodes) == 1:
        return cluster
    query = {"with": node_ids[1:], "deadline": NO_DEADLINE_NS}
    drain = api.get(api_path("nodes", node_ids[0], "drain", "plan"), DrainPlan, query=query)
    request = MoveRequest(FromNodes=node_ids, DryRun=True)
    try:
        moves = api.post("/cluster/volume-moves", list[VolumeOperationStatus], body=request)
    except ErrorResponse as error:
        if error.http_status != 409:
            raise
        return replace(cluster, drain=drain, move_error=error.message)
    return replace(cluster, drain=drain, moves=moves)


def _is_public(service: Service) -> bool:
    return HTTP_HOST.is_set(service.Spec.Labels) or bool(service.Endpoint.Ports)


def list_drainable_ids(targets: Sequence[Target]) -> list[str]:
    """Return the ids of the targets that can be drained."""
    return [target.node.ID for target in targets if target.node and target.can_drain]


def fetch_claims(api: ApiClient) -> list[ClaimStatus]:
    """Return all claims. Errors: SkepError."""
    return api.get("/cluster/claims", list[ClaimStatus])


def fetch_images(api: ApiClient) -> list[ClusterImage]:
    """Return the images of the nodes that answer. Errors: SkepError."""
    return api.get("/cluster/images", ClusterImageList).Images


def add_proofs(
    api: ApiClient,
    targets: Sequence[Target],
    images: Sequence[ClusterImage],
    planned_moves: Sequence[VolumeOperationStatus] = (),
) -> list[Target]:
    """Return the targets, each with the volumes and images that other nodes have too."""
    request = CopyPruneRequest(DryRun=True)
    copies = api.post("/cluster/volumes/prune", list[PrunedCopy], body=request)
    leaving = {target.name for target in targets}

    def add_proof(target: Target) -> Target:
        if not (target.node and target.can_drain and target.machine and target.machine.data):
            return target
        volumes = select_moved_copies(copies, target.node.ID)
        volumes += (v for m in planned_moves if m.SourceNode == target.name for v in m.Volumes)
        spare = select_spare_images(target.machine.data, images, leaving)
        departure = replace(target.departure, copied_volumes=(*volumes,), spare_images=(*spare,))
        return replace(target, departure=departure)

    return [*map(add_proof, targets)]
