"""Resolve a name to a needed local image whose node is down or has been removed.

Otherwise a redeploy of an unchanged file would lose its pin, or go back to an older build.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from manager.images.core.inventory import ImageInventory, NodeImage
from manager.state.core.query import View
from manager.state.objects.image import LocalImage
from skep.api.types.cluster_images import ReportedImage, get_retention_tag
from skep.api.types.nodes import NodeRole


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
