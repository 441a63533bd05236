"""Look up the local images, which are in no registry, and the nodes that have them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import is_live, is_unreachable
from manager.state.queries.scopes import get_image_namespace
from skep.api.references import parse_normalized
from skep.api.types.nodes import NodeAvailability, has_engine
from skep.api.types.tasks import TaskSpec

WANTED_COPIES: Final = 2


def lacks_image_sharing(node: Node) -> bool:
    """Return whether a node runs tasks, but its release cannot fetch images from peers."""
    is_engine = bool(node.description.Hostname) and has_engine(node.description)
    return is_engine and not has_engine_0_4(node)


def list_older_node_ids(view: View) -> Sequence[str]:
    """Return the nodes that lack image sharing."""
    memo = view.get_memo(NODES, "")
    if "without_image_sharing" not in memo:
        memo["without_image_sharing"] = [
            node.id for node in view.nodes.scan() if lacks_image_sharing(node)
        ]
    node_ids: list[str] = memo["without_image_sharing"]
    return node_ids


def is_reachable(node: Node | None) -> bool:
    """Return whether a node is up, or is expected to be back in a moment."""
    return node is not None and is_live(node) and not is_unreachable(node)


def counts_as_copy(node: Node | None) -> bool:
    """Return whether an image on this node is safe: the node is up, and is not drained."""
    return (
        node is not None and is_reachable(node) and node.spec.Availability != NodeAvailability.DRAIN
    )


def find_local_image(
    state: View | Transaction, service: Service | None, spec: TaskSpec
) -> LocalImage | None:
    """Return the local image that a task spec of a service pins, if it pins one."""
    name = "" if spec.ContainerSpec is None else spec.ContainerSpec.Image
    if service is None or "@" not in name:
        return None
    for image in state.local_images.by(digest=name.partition("@")[2]):
        namespace = get_image_namespace(state, get_owner(service), service.confinement)
        if (image.repository, image.namespace) == (parse_normalized(name).name, namespace):
            return image
    return None


def explain_absence(state: View | Transaction, image: LocalImage) -> str:
    """Return why no node that is up has an image; "" if one has it."""
    if any(is_reachable(state.nodes.get(node_id)) for node_id in image.holder_ids):
        return ""
    names = ", ".join(image.holder_names)
    if any(node_id in state.nodes for node_id in image.holder_ids):
        return f"it is only on {names}, which {'are' if image.holder_names[1:] else 'is'} down"
    return "no node has it any more" + (f" (it was last on {names})" if names else "")


def describe_missing_image(state: View | Transaction, service: Service, spec: TaskSpec) -> str:
    """Return why no node could start a task spec whose image is in no registry; "" if one could."""
    image = find_local_image(state, service, spec)
    if image is None or not (reason := explain_absence(state, image)):
        return ""
    return (
        f"the image {image.display_name} is in no registry, and {reason}: bring a node with it "
        "back, or `docker load` it on any node"
    )
