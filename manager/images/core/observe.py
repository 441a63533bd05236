"""Combine the nodes' reports about a local image with its stored state.

A node that has not reported to this leader is assumed to have what it had before.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from msgspec.structs import replace

from manager.images.core.inventory import ImageInventory, NodeImage
from manager.state.core.query import View
from manager.state.objects.image import LocalImage, LocalTag
from manager.state.queries.task_state import is_active
from skep.api.types.distribution.cluster_images import is_retention_tag

_MAX_TAGS: Final = 8
_MAX_SAMPLED_TASKS: Final = 32


def list_reports(
    view: View, inventory: ImageInventory, image: LocalImage
) -> list[NodeImage] | None:
    """Return an image's names on the nodes; None if a node has it from a registry."""
    reports = []
    for held in inventory.find(image.repository, image.digest, get_namespaces(image)):
        if not held.image.is_local:
            return None
        if held.node_id in view.nodes:
            reports.append(held)
    return reports


def get_namespaces(image: LocalImage) -> list[str] | None:
    """Return the `namespaces` argument for lookups in the inventory."""
    return [image.namespace] if image.namespace else None


def find_holders(
    view: View, inventory: ImageInventory, image: LocalImage, reports: Iterable[NodeImage]
) -> dict[str, frozenset[str]]:
    """Return the platforms that each node has."""
    holders = {
        node_id: frozenset(image.platforms)
        for node_id in image.holder_ids
        if node_id not in inventory.node_ids and node_id in view.nodes
    }
    for node_id, reported in reports:
        holders[node_id] = holders.get(node_id, frozenset()).union(reported.Platforms)
    return holders


def update_names(
    image: LocalImage, inventory: ImageInventory, reports: list[NodeImage]
) -> LocalImage:
    """Return an image with its users' tags, and with the kind of its digest."""
    current = {
        LocalTag(held.Tag, node_id, held.TaggedNs)
        for node_id, held in reports
        if not is_retention_tag(held.Tag)
    }
    tags = {t.name: t for t in image.tags if t in current or t.node_id not in inventory.node_ids}
    for tag in sorted(current, key=lambda tag: (-tag.tagged_ns, tag.node_id)):
        tags.setdefault(tag.name, tag)
    is_image_id = image.is_image_id or any(
        held.Digest == image.digest and len(held.Platforms) == 1 for _, held in reports
    )
    return replace(
        image, tags=[tags[name] for name in sorted(tags)[:_MAX_TAGS]], is_image_id=is_image_id
    )


def sample_running_nodes(view: View, image: LocalImage, service_names: Iterable[str]) -> set[str]:
    """Return some of the nodes whose tasks have an image."""
    services = filter(None, (view.services.find(name=name) for name in service_names))
    task_ids = [*islice(view.tasks.list_ids(pull=image.owner), _MAX_SAMPLED_TASKS)]
    for service in islice(services, _MAX_SAMPLED_TASKS):
        task_ids += [*view.tasks.list_ids(service=service.id)][-_MAX_SAMPLED_TASKS:]
    return {
        task.node_id
        for task in map(view.tasks.require, task_ids)
        if is_active(task)
        and (container := task.spec.ContainerSpec)
        and container.Image.endswith(image.digest)
    }
