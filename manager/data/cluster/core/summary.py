"""Describe the state in a backup: its images, its nodes, and what new nodes cannot meet."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress

from manager.data.cluster.core.restore import list_backed_up_volumes
from manager.orchestrator.claims.core.consumers import get_service_consumer
from manager.orchestrator.claims.core.member_data import iter_all_members
from manager.orchestrator.claims.core.mounts import list_data_mounts
from manager.state.core.query import View
from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node
from manager.state.queries.secret_versions import find_secret
from skep.api.backup_repository import hash_repository, parse_repository
from skep.api.errors import InvalidArgument
from skep.api.types.data.cluster_backups import (
    BackupImage,
    FormerNodeStatus,
    StateSummary,
    get_image_key,
)
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.api.types.nodes import NodeRole

_COUNTED_KINDS = ("nodes", "services", "tasks", "networks", "secrets", "configs")


def count_objects(view: View) -> dict[str, int]:
    """Return the number of objects of each kind that users know."""
    return {name: sum(1 for _ in getattr(view, name)) for name in _COUNTED_KINDS}


def summarize_state(view: View) -> StateSummary:
    """Describe a state that has a cluster."""
    cluster = next(iter(view.clusters))
    nodes = [_describe_node(view, node) for node in view.nodes if node.description.Hostname]
    tags = _map_tags(view)
    return StateSummary(
        ClusterID=cluster.id,
        Counts=count_objects(view),
        Images=[
            part
            for image in view.local_images
            for part in split_platforms(image, tags.get(image.id, ()))
        ],
        Nodes=sorted(nodes, key=lambda node: (node.Role, node.Hostname)),
        IsAutolocked=bool(cluster.unlock_key),
        Warnings=[*_warn_of_node_ids(view), *_warn_of_empty_starts(view)],
        Repositories=_hash_repositories(view),
        Groups=dict(Counter(m.consumer.name for m in iter_all_members(view) if m.claims)),
    )


def split_platforms(image: LocalImage, tags: tuple[str, ...] = ()) -> list[BackupImage]:
    """Return the parts in which a repository has a local image."""
    grant = ImageGrant(
        Repository=image.repository,
        Digest=image.digest,
        Owner=image.owner,
        Confinement=image.confinement,
    )
    return [
        BackupImage(
            Key=get_image_key(image.digest, image.namespace, platform),
            Name=image.display_name + (f" for {platform}" if image.platforms[1:] else ""),
            Grant=grant,
            Namespace=image.namespace,
            Platform=platform,
            Tags=tags,
        )
        for platform in image.platforms
    ]


def _map_tags(view: View) -> dict[str, tuple[str, ...]]:
    """Return the tags that managers had, by image; a tag belongs to its newest image.

    A worker's tag is left out: on the new manager, it would hide that worker's later builds.
    """
    manager_ids = {node.id for node in view.nodes if node.role is NodeRole.MANAGER}
    pairs = [(t, i) for i in view.local_images for t in i.tags if t.node_id in manager_ids]
    pairs.sort(key=lambda pair: pair[0].tagged_ns)
    newest = {(image.namespace, image.repository, tag.name): image.id for tag, image in pairs}
    tags: dict[str, tuple[str, ...]] = {}
    for (_, _, name), image_id in newest.items():
        tags[image_id] = (*tags.get(image_id, ()), name)
    return tags


def _describe_node(view: View, node: Node) -> FormerNodeStatus:
    claims = (claim for claim in view.claims if claim.node_id == node.id)
    return FormerNodeStatus(
        Hostname=node.description.Hostname,
        Role=node.role.value,
        Labels=node.spec.Labels,
        Volumes=sorted({source for claim in claims for source in claim.sources}),
    )


def _hash_repositories(view: View) -> dict[str, str]:
    """Return the hashes of the repositories that backups of the cluster are writing to."""
    hashes = {}
    for operation in view.volume_operations:
        if operation.kind is VolumeOperationKind.CLUSTER_BACKUP and operation.is_active:
            secret = find_secret(view, {}, operation.repository)
            with suppress(InvalidArgument):
                access, _ = parse_repository(secret.spec.Data if secret else b"")
                hashes[operation.repository] = hash_repository(access)
    return hashes


def _warn_of_empty_starts(view: View) -> Iterator[str]:
    volumes = list_backed_up_volumes(view)
    for service in view.services:
        if get_service_consumer(view, service) is None:
            for mount in list_data_mounts(service.spec, 1):
                if mount.source in volumes:
                    yield (
                        f"{service.spec.Name} is global or has the label skep.stateful=false, so "
                        f"it does not wait for its data: use `skep volume restore {mount.source} "
                        "--node NODE --replace`"
                    )


def _warn_of_node_ids(view: View) -> Iterator[str]:
    for service in view.services:
        placement = service.spec.TaskTemplate.Placement
        for constraint in placement.Constraints if placement else ():
            if "".join(constraint.lower().split()).startswith("node.id=="):
                yield (
                    f"no new node meets the constraint of {service.spec.Name}: use `docker service "
                    f"update --constraint-rm '{constraint}' {service.spec.Name}`"
                )
