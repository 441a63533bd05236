"""Warn when a spec's image may not be the one that the user means, or cannot reach some nodes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from manager.images.core.inventory import ImageInventory, NodeImage
from manager.images.core.stranded import describe_stranded_return
from manager.orchestrator.core.slots import list_eligible_node_ids
from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.objects.image import local_image_id
from manager.state.objects.service import Service
from manager.state.queries.images import get_image
from manager.state.queries.local_images import describe_missing_image, list_older_node_ids
from manager.state.queries.node_status import get_node_name
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import InvalidReference, Reference, parse_normalized
from skep.api.types.deploys.stack_builds import is_built_from

_MAX_EXAMINED_NAMES: Final = 1000


def iter_image_warnings(
    view: View, inventory: ImageInventory, service: Service, namespace: str, *, is_new: bool
) -> Iterator[str]:
    """Yield the warnings about a service's pinned image, from what `namespace` may see.

    is_new:  the service does not run this image yet.
    """
    try:
        reference = parse_normalized(get_image(service.spec.TaskTemplate))
    except InvalidReference:
        return
    if not reference.digest:
        return
    if is_new and (stranded := describe_stranded_return(view, inventory, service)):
        yield stranded
        return
    namespaces = [namespace] if namespace else None

    def find(name: str) -> list[NodeImage]:
        return [*islice(inventory.find(reference.name, name, namespaces), _MAX_EXAMINED_NAMES)]

    # A deploy's build resolves no name.
    is_built = is_built_from(BUILT_FROM.read(service.spec.Labels), reference.digest)
    holders, named = find(reference.digest), [] if is_built else find(reference.tag)
    is_local = is_local_image(view, inventory, service, namespace)
    taken = [held for held in named if reference.digest in (held.image.Digest, held.image.Alias)]
    digests = {held.image.Digest for held in taken}
    others = [held for held in named if held.image.Digest not in digests]
    default = inventory.resolve(reference.name, reference.tag, namespaces) if others else None
    if others and not is_local:
        yield _describe_choice(view, reference, "the registry's image", others)
    elif others and is_new and default in taken:  # else a digest or a rollback has chosen it
        yield _describe_choice(view, reference, f"the image on {_name(view, taken)}", others)
    if is_local and is_new:
        if not holders and (
            missing := describe_missing_image(view, service, service.spec.TaskTemplate)
        ):
            yield missing
        yield from _iter_older_node_warnings(view, service, reference)


def is_local_image(view: View, inventory: ImageInventory, service: Service, namespace: str) -> bool:
    """Return whether a service's pinned image is in no registry, or is yet to be built."""
    try:
        reference = parse_normalized(get_image(service.spec.TaskTemplate))
    except InvalidReference:
        return False
    if not reference.digest:
        return False
    name, digest = reference.name, reference.digest
    namespaces = [namespace] if namespace else None
    holders = [*islice(inventory.find(name, digest, namespaces), _MAX_EXAMINED_NAMES)]
    return all(held.image.is_local for held in holders) and bool(
        holders
        or is_built_from(BUILT_FROM.read(service.spec.Labels), digest)
        or local_image_id(name, digest, namespace) in view.local_images
        or inventory.list_untagged_ids(name, digest, namespaces)
    )


def _describe_choice(view: View, reference: Reference, taken: str, others: list[NodeImage]) -> str:
    digest = max(others, key=lambda held: held.image.TaggedNs).image.Digest
    nodes = _name(view, [held for held in others if held.image.Digest == digest])
    name = f"{reference.familiar_name}:{reference.tag}"
    return (
        f"{name} resolves to {taken}, not to the image of that name that was built or loaded on "
        f"{nodes}: to run that one, name it {name}@{digest}"
    )


def _iter_older_node_warnings(view: View, service: Service, reference: Reference) -> Iterator[str]:
    older_ids = set(list_older_node_ids(view))
    if older_ids and (node_ids := older_ids.intersection(list_eligible_node_ids(view, service))):
        names = join_names([get_node_name(view, node_id) for node_id in node_ids])
        yield (
            f"the image {reference.familiar_name} is in no registry, and a release before 0.4.0 "
            f"cannot fetch it from other nodes: upgrade {names}, or `docker load` the image there"
        )


def _name(view: View, images: list[NodeImage]) -> str:
    return join_names([*{get_node_name(view, held.node_id) for held in images}])
