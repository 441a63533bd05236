"""Decide which local image a name means, given the images that services already run.

A redeploy of an unchanged file must not lose its pin, or go back to an older image: neither if the
node with its local image is down or has been removed, nor if its registry does not answer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from manager.images.core.copy_table import CopyTable
from manager.images.core.inventory import ImageInventory, NodeImage
from manager.state.core.query import View
from manager.state.objects.image import LocalImage
from manager.state.objects.owners import get_owner
from manager.state.queries.scopes import get_image_namespace
from skep.api.references import Reference, parse_normalized
from skep.api.types.distribution.cluster_images import ReportedImage, get_retention_tag
from skep.api.types.nodes import NodeRole


def is_registry_tag(
    view: View,
    inventory: ImageInventory,
    copies: CopyTable,
    tag: Reference,
    namespaces: Collection[str] | None,
) -> bool:
    """Return whether a service runs a tag with an image that is not local.

    The services of other scopes do not count, since they could otherwise claim any name.
    """
    for service in view.services.scan():
        container = service.spec.TaskTemplate.ContainerSpec
        if container is None or f":{tag.tag}@" not in container.Image or service.is_removed:
            continue
        pinned = parse_normalized(container.Image)
        if pinned.name != tag.name or copies.has_digest(pinned.digest):
            continue
        reports = inventory.list_in_all_namespaces(pinned.name, pinned.digest)
        namespace = get_image_namespace(view, get_owner(service), service.confinement)
        if namespace in ("", *(namespaces or ())) and not any(r.is_local for r in reports):
            return True
    return False


def choose_image(
    view: View,
    inventory: ImageInventory,
    reported: NodeImage | None,
    images: Iterable[LocalImage],
    name: str,
    namespaces: Collection[str] | None,
) -> ReportedImage | None:
    """Return the image of a tag or digest: the reported one, or a newer one of a silent node."""
    allowed = [""] if namespaces is None else namespaces
    visible = (image for image in images if image.namespace in allowed)
    recalled = max(
        (found for image in visible for found in _recall(inventory, image, name)),
        key=lambda found: found.TaggedNs,
        default=None,
    )
    if reported is None or recalled is None:
        return reported.image if reported else recalled
    node = view.nodes.get(reported.node_id)
    is_preferred = reported.image.Namespace or (node is not None and node.role is NodeRole.MANAGER)
    is_newer = recalled.TaggedNs > reported.image.TaggedNs
    return recalled if is_newer and not is_preferred else reported.image


def _recall(inventory: ImageInventory, image: LocalImage, name: str) -> Iterator[ReportedImage]:
    tags = [
        (tag.name, tag.tagged_ns)
        for tag in image.tags
        if tag.name == name and tag.node_id not in inventory.node_ids
    ]
    if name == image.digest:
        tags.append((get_retention_tag(image.digest), 0))
    for tag_name, tagged_ns in tags:
        yield ReportedImage(
            Repository=image.repository,
            Tag=tag_name,
            Digest=image.digest,
            Namespace=image.namespace,
            Platforms=tuple(image.platforms),
            TaggedNs=tagged_ns,
        )
