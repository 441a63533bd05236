"""The transactions of a preview's removal, in their order. Each can be repeated."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from manager.data.operations.core.machine import may_cancel
from manager.gateway.core.ca_labels import check_ca_references
from manager.networks.operations import delete_network
from manager.orchestrator.claims.core.discards import record_discard
from manager.previews.core.members import (
    find_foreign_references,
    find_shared_volumes,
    list_members,
    list_secrets_and_configs,
    list_tasks,
)
from manager.previews.core.progress import explain_activity, list_data_nodes
from manager.secrets.core.versions import remove_version
from manager.secrets.kinds import CONFIG, SECRET, SecretOrConfigKind
from manager.secrets.operations import check_unused
from manager.services.remove import delete_service
from manager.state.core.transaction import Transaction
from manager.state.objects.preview import EndedPreview
from manager.state.queries.node_status import is_up
from manager.state.queries.previews import find_preview, get_preview_id
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.stacks import clear_history, list_referring_revisions, list_revisions
from skep.api.errors import NotFound, SkepError


def begin_removal(tx: Transaction, stack: str, *, has_expired: bool = False) -> None:
    """End a preview's deploy, and mark it for the leader's loop. Errors: NotFound."""
    if (preview := find_preview(tx, stack)) is None:
        raise NotFound(f"preview {stack} not found")
    if not preview.is_ending:
        reason = "the preview has expired" if has_expired else "the preview is being removed"
        ended = replace(preview, ended_ns=tx.now_ns, expires_ns=tx.now_ns, has_expired=has_expired)
        tx.stack_revisions.update(replace(clear_history(tx, stack, reason), preview=ended))


def stop_activity(tx: Transaction, ended: EndedPreview) -> None:
    """Remove a preview's services, and cancel the operations on its volumes."""
    if get_preview_id(tx, ended.stack) != ended.id:
        return
    for service in list_members(tx.services, ended.stack):
        if not service.is_removed:
            delete_service(tx, service)
    for operation in tx.volume_operations.by(owner=ended.stack):
        if operation.is_active and not operation.is_cancelled and may_cancel(tx, operation):
            tx.volume_operations.update(replace(operation, is_cancelled=True))


def finish_removal(tx: Transaction, ended: EndedPreview, cleaned_ids: Collection[str]) -> bool:
    """Forget a preview once each node has deleted its data, or is down; return whether it has."""
    stack = ended.stack
    preview = find_preview(tx, stack)
    if preview is None or preview.id != ended.id or explain_activity(tx, stack):
        return False
    absent = [node for node in list_data_nodes(tx, preview) if node.id not in cleaned_ids]
    copies = [copy for copy in tx.node_volumes.by(owner=stack) if copy.preview_id == ended.id]
    # Wait for the nodes' reports too, or the next preview would be refused for these volumes.
    if any(map(is_up, (*absent, *(tx.nodes.get(copy.node_id) for copy in copies)))):
        return False
    for node in absent:
        tx.nodes.update(replace(node, ended_previews=(*node.ended_previews, ended)))
    shared = find_shared_volumes(tx, stack, (copy.copy_of or copy.name for copy in copies))
    for copy in copies:
        if (copy.copy_of or copy.name) not in shared:
            tx.node_volumes.remove(copy.id)
    for revision in list_revisions(tx, stack):
        tx.stack_revisions.remove(revision.id)
    _forget_tasks(tx, stack)
    _forget_volumes(tx, stack)
    _remove_unused_objects(tx, stack)
    return True


def _forget_tasks(tx: Transaction, stack: str) -> None:
    """Delete the tasks on nodes that are down, or the next preview would look for data there."""
    for task in list_tasks(tx, stack):
        if not task.volumes:  # a cluster volume stays locked while its task may run
            tx.tasks.remove(task.id)
    for service in list_members(tx.services, stack):
        delete_service(tx, service)


def _forget_volumes(tx: Transaction, stack: str) -> None:
    claims = tx.claims.by(owner=stack)
    shared = find_shared_volumes(tx, stack, (name for claim in claims for name in claim.sources))

    def is_gone(volume: str) -> bool:
        return volume not in shared and not tx.node_volumes.count(volume=volume)

    for claim in claims:
        for volume in filter(is_gone, claim.sources):
            record_discard(tx, volume, stack)
        if shared.isdisjoint(claim.sources):
            tx.claims.remove(claim.id)
    for record in tx.volume_backups.by(owner=stack):
        if is_gone(record.volume):
            tx.volume_backups.remove(record.id)
    for operation in tx.volume_operations.by(owner=stack):
        # A cleanup goes by name, so it would retire the volume of the next preview.
        if cleanups := [c for c in operation.cleanups if not (c.volume and is_gone(c.volume))]:
            tx.volume_operations.update(replace(operation, cleanups=cleanups))
        else:
            tx.volume_operations.remove(operation.id)


def _remove_unused_objects(tx: Transaction, stack: str) -> None:
    references = find_foreign_references(tx, stack)
    for network in list_members(tx.networks, stack):
        if ("network", network.spec.Name) not in references:
            with suppress(SkepError):  # it is in use
                delete_network(tx, network)
    # One secret may name another, so repeat this until no more can go.
    while _remove_unused_secrets_and_configs(tx, stack, references):
        pass
    for repository in tx.backup_repositories.by(owner=stack):
        if tx.secrets.find(name=repository.secret) is None:
            tx.backup_repositories.remove(repository.id)


def _remove_unused_secrets_and_configs(
    tx: Transaction, stack: str, references: set[tuple[str, str]]
) -> bool:
    """Remove each with all its versions, unless one is in use; return whether any is removed."""
    members = list_secrets_and_configs(tx, stack)
    keys = [(table.kind, get_original_name(version)) for table, version in members]
    for key in sorted({*keys} - references):
        versions = [member for member, other in zip(members, keys, strict=True) if other == key]
        with suppress(SkepError), tx.savepoint():
            for table, version in versions:
                kind: SecretOrConfigKind[Any] = SECRET if table is SECRET.table else CONFIG
                check_unused(tx, kind, version, list_referring_revisions(tx, {version.id}))
                remove_version(tx, table, version)
                check_ca_references(tx, version.spec.Name)
    return len(list_secrets_and_configs(tx, stack)) < len(members)
