"""Plan the copies of local images from one stack's namespace into another's."""

from __future__ import annotations

from typing import Final, NamedTuple

from manager.images.core.inventory import ImageInventory
from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.local_images import is_reachable
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.scopes import get_image_namespace
from manager.state.refs import get_cluster
from manager.trust.core.checks import parse_image
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument
from skep.api.references import Reference, parse_normalized
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.deploys.promotion import PromotedImage, PromotionRequest
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.api.types.tasks import Placement

_MAX_TRIED_NODES: Final = 3


class ImageCopy(NamedTuple):
    """An image as the target stack will name it, and the nodes that have all of its platforms."""

    grant: ImageGrant
    nodes: list[Node]


def plan_image_copies(
    view: View,
    inventory: ImageInventory,
    rights: Rights | Unrestricted,
    stack: str,
    request: PromotionRequest,
) -> list[ImageCopy]:
    """Return a copy for each image that the stack cannot use yet.

    Errors:  InvalidArgument, PermissionDenied, Conflict.
    """
    copies: dict[tuple[ImageGrant, str], ImageCopy] = {}
    for image in request.Images:
        grant = _build_grant(view, rights, stack, image)
        namespace = get_image_namespace(view, stack, grant.Confinement)
        holders = _map_holders(view, inventory, grant.reference, namespace)
        if holders and image.NodeID in ("", *holders):
            continue
        if request.ClusterID != get_cluster(view.clusters).id:
            raise Conflict(
                f"the image of {request.From}_{image.Service} is in no registry, and that stack "
                "runs in another cluster: give the service an `image` in a registry that both "
                f"clusters reach, build and push it, and deploy {request.From} again"
            )
        if rights is not UNRESTRICTED:
            rights.require("inspect", "stack", request.From)
            rights.require("export", "image", request.From)
            rights.require("create", "image", stack)
        source = _require_source(view, request.From, image.Service, grant.Digest)
        nodes = _choose_nodes(view, inventory, source, image.NodeID)
        copies[grant, image.NodeID] = ImageCopy(grant, nodes)
    return [*copies.values()]


def _build_grant(
    view: View, rights: Rights | Unrestricted, stack: str, image: PromotedImage
) -> ImageGrant:
    reference = parse_normalized(image.Image)
    if not reference.digest:
        raise InvalidArgument(f"the image {reference.familiar} has no digest")
    if rights is UNRESTRICTED:
        service = view.services.find(name=f"{stack}_{image.Service}")
        confinement = Confinement.NONE if service is None else service.confinement
    else:
        confinement = Confinement.STACK if rights.get_scope(stack) else Confinement.CLUSTER
    return ImageGrant(
        Repository=reference.name, Digest=reference.digest, Owner=stack, Confinement=confinement
    )


def _require_source(view: View, stack: str, name: str, digest: str) -> Service:
    service = view.services.find(name=f"{stack}_{name}")
    if service is not None and get_owner(service) == stack:
        reference = parse_image(service.spec)
        if reference is not None and reference.digest == digest:
            return service
    raise Conflict(f"service {stack}_{name} does not run that image any more: try again")


def list_holders(view: View, inventory: ImageInventory, service: Service) -> list[str]:
    """Return the ids of the nodes that are up and have a service's image with all its platforms."""
    if (reference := parse_image(service.spec)) is None:
        return []
    namespace = get_image_namespace(view, get_owner(service), service.confinement)
    holders = _map_holders(view, inventory, reference, namespace)
    # A node that only runs the image has its own platform alone.
    platforms = (service.spec.TaskTemplate.Placement or Placement()).Platforms
    return [node_id for node_id, held in holders.items() if len(held) >= len(platforms)]


def _choose_nodes(
    view: View, inventory: ImageInventory, source: Service, builder_id: str
) -> list[Node]:
    nodes = [*map(view.nodes.require, list_holders(view, inventory, source))]
    subject = f"the image of {source.spec.Name}"
    if not nodes:
        raise Conflict(
            f"no node that is up has {subject} with all its platforms: bring one back, or deploy "
            f"{get_owner(source)} again"
        )
    if builder_id and not (nodes := [node for node in nodes if node.id == builder_id]):
        raise Conflict(
            f"{subject} is in no registry, and on no node that may build for this stack: push it, "
            "or deploy once without --from"
        )
    if not any(map(has_engine_0_5, nodes)):
        names = join_names([node.display_name for node in nodes])
        raise Conflict(f"{subject} is only on nodes before release 0.5.0: upgrade one of {names}")
    return sorted(filter(has_engine_0_5, nodes), key=lambda node: node.is_silent)[:_MAX_TRIED_NODES]


def _map_holders(
    view: View, inventory: ImageInventory, reference: Reference, namespace: str
) -> dict[str, set[str]]:
    """Return the platforms of an image that a namespace may use, by the nodes that are up."""
    holders: dict[str, set[str]] = {}
    namespaces = [namespace] if namespace else None
    for node_id, image in inventory.find(reference.name, reference.digest, namespaces):
        if is_reachable(view.nodes.get(node_id)):
            holders.setdefault(node_id, set()).update(image.Platforms)
    return holders
