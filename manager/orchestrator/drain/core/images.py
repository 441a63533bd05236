"""The local images on a drained node: the drain waits until other nodes have them."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node
from manager.state.queries.local_images import (
    WANTED_COPIES,
    counts_as_copy,
    is_reachable,
)
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import find_scope
from skep.api.types.cluster.drain_plans import DrainCopy
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.nodes import DrainTask


def list_awaited_images(state: View | Transaction, node: Node) -> list[LocalImage]:
    """Return the images of a node that lack a copy, and for which another node could take one."""
    return [
        image
        for image in (state.local_images.by(node=node.id) if is_reachable(node) else ())
        if not image.is_stalled
        and (image.short_since_ns or _count_copies(state, image, [node.id]) < WANTED_COPIES)
    ]


def describe_images(view: View, node: Node) -> Iterator[DrainTask]:
    """Describe the images that a drain waits for, and those of which the node has the last copy."""
    awaited_ids = {image.id for image in list_awaited_images(view, node)}
    for image in view.local_images.by(node=node.id):
        if image.id in awaited_ids:
            targets = [
                get_node_name(view, i) for i in image.keeper_ids if i not in image.holder_ids
            ]
            reason = image.problem or f"is being copied to {', '.join(targets) or 'another node'}"
        elif not _count_copies(view, image, [node.id]):
            reason = f"is in no registry, and this node has the last copy: {image.problem}"
        else:
            continue
        yield DrainTask(ID=image.id, Name=f"image {image.display_name}", Reason=reason)


def predict_copies(view: View, node_ids: Collection[str]) -> tuple[list[DrainCopy], list[Hazard]]:
    """Return the copies that a drain of these nodes will wait for, and those it cannot make."""
    images = {i.id: i for node_id in node_ids for i in view.local_images.by(node=node_id)}
    staying = [
        node
        for node in (view.nodes.scan() if images else ())
        if node.id not in node_ids and counts_as_copy(node) and has_engine_0_4(node)
    ]
    copies, hazards = [], []
    for image in sorted(images.values(), key=lambda image: (image.repository, image.digest)):
        if (count := _count_copies(view, image, node_ids)) >= WANTED_COPIES:
            continue
        scope = find_scope(view, image)
        source = get_node_name(view, next(id_ for id_ in node_ids if id_ in image.holder_ids))
        if any(
            n.id not in image.holder_ids and (not scope or may_run_on(scope, n)) for n in staying
        ):
            copies.append(DrainCopy(Image=image.display_name, From=source))
        elif not count and len(view.nodes) > 1:
            hazards.append(
                Hazard(
                    Kind=HazardKind.REGISTRY,
                    Object=f"image {image.display_name}",
                    Message=f"is in no registry, and no other node can take it from {source}",
                    Remedy="first add or activate a node, or keep the image with `docker save`",
                )
            )
    return copies, hazards


def _count_copies(state: View | Transaction, image: LocalImage, except_ids: Collection[str]) -> int:
    others = (node_id for node_id in image.holder_ids if node_id not in except_ids)
    return sum(counts_as_copy(state.nodes.get(node_id)) for node_id in others)
