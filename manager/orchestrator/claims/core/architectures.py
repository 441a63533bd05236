"""Keep a declared database's files on the processor architecture that has written them.

Another architecture may read them without an error, and yet miss rows. A dump is portable.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    list_anonymous_claims,
    list_consumer_claims,
)
from manager.scheduler.core.filters import normalize_architecture
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import list_volume_claims
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.behavior_changes.v0_6 import DATA_ARCHITECTURES
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.types.services import ServiceSpec


def get_architecture(node: Node) -> str:
    """Return a node's architecture, as images name it."""
    return normalize_architecture(node.description.Platform.Architecture)


def record_architecture(tx: Transaction, consumer: VolumeConsumer, node_id: str) -> None:
    """Record a node's architecture in the claims on a database's files, which outlast the node."""
    node, volumes = tx.nodes.get(node_id), list_database_volumes(tx, consumer)
    if node is None or not volumes or tx.schema < FIELDS[Claim]["architecture"]:
        return
    for claim in list_consumer_claims(tx, consumer):
        has_files = claim.node_id == node_id and not volumes.isdisjoint(claim.sources)
        if has_files and claim.architecture != get_architecture(node):
            tx.claims.update(replace(claim, architecture=get_architecture(node)))


def find_volume_architecture(
    state: State, volume: str, owner: str, slots: Sequence[VolumeConsumer]
) -> str:
    """Return the architecture of a database's files in a volume; "" if it has none.

    slots:  the replicas that mount the volume. Without any, the claim's record decides.
    """
    claims = [c for c in list_volume_claims(state, volume, owner) if volume in c.volumes]
    if not slots:
        claims = [c for c in claims if c.architecture and not _is_beside_database(state, c, volume)]
    elif not any(volume in list_database_volumes(state, slot) for slot in slots):
        return ""
    return next((_get_claim_architecture(state, claim) for claim in claims), "")


def explain_other_architecture(state: State, volume: str, architecture: str, node: Node) -> str:
    """Return why a node must not get files of this architecture; "" if it may."""
    fits = architecture in ("", get_architecture(node))
    if fits or is_change_disabled(state, DATA_ARCHITECTURES):
        return ""
    return (
        f"{node.display_name} is {get_architecture(node)}, but the database's files in {volume} "
        f"are for {architecture}: only a dump can be restored there"
    )


def select_member_nodes(
    state: State, spec: ServiceSpec, homes: Iterable[Claim], nodes: Sequence[Node]
) -> list[Node]:
    """Return the nodes of a group's architecture. A new group takes the most common one."""
    if not nodes or _find_unportable(spec) is None or is_change_disabled(state, DATA_ARCHITECTURES):
        return [*nodes]
    counts = Counter(sorted(map(get_architecture, nodes)))
    allowed = {_get_claim_architecture(state, claim) for claim in homes} - {""}
    allowed = allowed or {max(counts, key=counts.__getitem__)}
    return [node for node in nodes if get_architecture(node) in allowed]


def _find_unportable(spec: ServiceSpec) -> DeclaredDatabase | None:
    database = find_database(spec.TaskTemplate, spec.Labels)
    return None if database is None or database.recipe.has_portable_files else database


def list_database_volumes(state: State, slot: VolumeConsumer) -> set[str]:
    """Return the volumes with the files of a slot's declared database, unless they are portable."""
    if (database := _find_unportable(slot.spec)) is None:
        return set()
    targets = {clean_target(mount.Target) for mount in database.list_mounts()}
    volumes = {mount.source for mount in slot.mounts if clean_target(mount.target) in targets}
    of_image = {claim.source for claim in list_anonymous_claims(state, slot)}
    at_path = build_anonymous_volume_name(slot.name, slot.slot, database.path)
    return volumes | (of_image & {at_path}) if volumes else of_image


def _is_beside_database(state: State, claim: Claim, volume: str) -> bool:
    """Return whether a volume is known to share only a slot's claim with the database."""
    service = None if claim.source else state.services.find(name=claim.service_name)
    consumer = None if service is None else get_service_consumer(state, service)
    slot = None if consumer is None else consumer.in_slot(claim.slot)
    return slot is not None and volume not in list_database_volumes(state, slot)


def _get_claim_architecture(state: State, claim: Claim) -> str:
    node = state.nodes.get(claim.node_id)
    return claim.architecture if node is None else get_architecture(node)
