"""Check every write in a transaction against a restricted user's rights."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec.structs import replace

from manager.access.admission.core.networks import admit_cluster, admit_network
from manager.access.admission.core.quota import check_quotas
from manager.access.admission.core.review import Review
from manager.access.admission.core.secrets_and_configs import admit_secret_or_config
from manager.access.admission.core.services import (
    admit_one_off,
    admit_service,
    choose_confinement,
    require_existing_entitlements,
)
from manager.access.admission.core.stack_quota import check_stack_quotas
from manager.orchestrator.claims.core.consumers import (
    get_service_consumer,
    list_claim_services,
    list_slots,
    uses_claim,
)
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import BackupRepository, VolumeBackup
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import Rollout
from manager.state.objects.sealing_key import SealingKey
from manager.state.objects.secret import Revocation, SyncProblem
from manager.state.objects.service import Revision, Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.scopes import get_access_policy
from skep.api.access.grants import GrantIndex
from skep.api.access.rights import AdminRequired, Rights
from skep.api.access.roles import ADMIN, ALL
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessPolicy, Grant
from skep.api.types.cluster.assignments import Confinement


def admit_changes(tx: Transaction, rights: Rights) -> None:
    """Reject the transaction unless the user may make all its writes; store new objects' owners.

    Errors:  PermissionDenied.
    """
    _admit(Review(tx, rights))


def admit_deploy_step(tx: Transaction, revision: StackRevision, *, is_undo: bool = True) -> None:
    """Authorize a deploy's background writes as the restricted user who started the deploy.

    Set `is_undo` for a rollback or a prune, which are exempt from the scope's limits.
    Errors:  PermissionDenied.
    """
    index = GrantIndex(replace(get_access_policy(tx) or AccessPolicy(), Grants=[]))
    scope = index.scopes.by_stack.get(revision.stack)
    # The author's own role was checked when the deploy was requested, so use a synthetic grant.
    # An unscoped stack gets the deployer role, since a cluster-wide admin would bypass every check.
    role, scope_name = ("deployer", ALL) if scope is None else (ADMIN, scope.Name)
    grant = Grant(Role=role, Scope=scope_name, Entitlements=revision.entitlements or [])
    rights = index.merge_grants(revision.author, [grant])
    _admit(Review(tx, rights, is_undo=is_undo))


def _admit(review: Review) -> None:
    if unknown_kinds := review.changes.keys() - _RULES.keys():
        raise AdminRequired(review.rights.user, f"a change of the kind {min(unknown_kinds)}")
    for kind, rule in _RULES.items():
        for old, new in review.changes.get(kind, {}).values():
            rule(review, old, new)
    if not review.is_undo:
        check_stack_quotas(review)
        check_quotas(review)


def _admit_claim(review: Review, old: Claim | None, new: Claim | None) -> None:
    if old is None:
        assert new is not None
        if not new.source:
            raise AdminRequired(review.rights.user, "a new claim")
        old = new
    services = review.tx.services.by(name=old.service_name) if old.service_name else []
    is_released = new is None or not new.node_id
    for owned in (old, *services):  # an administrator may have reused the service name
        review.rights.require(
            "delete" if is_released else "update", "claim", get_owner(owned), old.name
        )
    scope = review.rights.get_scope(get_owner(old))
    node = None if new is None else review.tx.nodes.get(new.node_id)
    if scope is not None and node is not None and not may_run_on(scope, node):
        raise PermissionDenied(
            f"the keys 'nodes' and 'managers' of the scope {scope.Name} exclude the node "
            f"{node.display_name}, so the {'tasks of' if old.source else 'slot'} {old.name} could "
            "not start there"
        )
    review.service_ids.update(
        service.id
        for service in list_claim_services(review.tx, old)
        if review.rights.allows("update", "claim", get_owner(service))
    )


def _admit_volume_operation(
    review: Review, old: VolumeOperation | None, new: VolumeOperation | None
) -> None:
    """Require the right to move the operation's claims, and to stop all that mounts their data."""
    operation, tx = new or old, review.tx
    assert operation is not None
    claims = [*filter(None, map(tx.claims.get, operation.claim_ids))]
    services = [
        service
        for claim in claims
        for service in list_claim_services(tx, claim)
        if any(uses_claim(tx, task, claim) for task in tx.tasks.by(service=service.id))
    ]
    for owned in (operation, *claims):
        review.rights.require("update", "claim", get_owner(owned), operation.title)
    for service in services:
        if not review.rights.allows("update", "claim", get_owner(service)):
            _admit_foreign_stop(review, operation, service)
    for volume in operation.restore.volumes if operation.restore and old is None else ():
        if volume.load is not None:  # a dump can make its load command do anything
            loader = tx.services.require(volume.load.service_id)
            review.rights.require("exec", "container", get_owner(loader), loader.spec.Name)
            require_existing_entitlements(review, loader)
    scope, node = review.rights.get_scope(operation.owner), tx.nodes.get(operation.target_node_id)
    if old is None and scope is not None and node is not None and not may_run_on(scope, node):
        raise PermissionDenied(
            f"the keys 'nodes' and 'managers' of the scope {scope.Name} exclude the node "
            f"{node.display_name}"
        )


def _admit_foreign_stop(review: Review, operation: VolumeOperation, service: Service) -> None:
    """Let a volume's owner restart another scope's reader, which must not block a restore."""
    consumer = get_service_consumer(review.tx, service)
    slots = list_slots(review.tx, consumer) if consumer else []
    writes = any(m.is_written and m.source in operation.volumes for s in slots for m in s.mounts)
    is_scoped = review.rights.get_scope(get_owner(service)) is not None
    if writes or not is_scoped or operation.target_node_id not in ("", operation.source_node_id):
        raise PermissionDenied(
            f"{review.rights.user} lacks the right 'update claim' on a service outside the scope, "
            f"which mounts the data and would stop for the {operation.title}: ask an administrator"
        )


def _admit_backup_record(
    review: Review,
    old: VolumeBackup | BackupRepository | StandbyCopy | None,
    new: VolumeBackup | BackupRepository | StandbyCopy | None,
) -> None:
    """Accept the reset of a repository, and the removal or release of a volume."""
    for record in filter(None, (old, new)):
        review.rights.require("update", "claim", get_owner(record))


def _admit_stack_revision(
    review: Review, old: StackRevision | None, new: StackRevision | None
) -> None:
    tx, rights = review.tx, review.rights
    if new is None:  # the history is deleted along with the stack's last service
        assert old is not None
        if not rights.allows("delete", "service", old.stack):
            rights.require("update", "stack", old.stack)
        return
    rights.require("update", "stack", new.stack)
    if old is not None or new.state.is_final:
        return
    for kind, rows in review.list_owned_tables():
        for pruned in filter(None, map(rows.get, new.pruned_ids)):
            rights.require("delete", kind, get_owner(pruned), pruned.spec.Name)
    entitlements = sorted(rights.get_permissions(new.stack).entitlements)
    confinement = choose_confinement(review, new.stack) if new.next_steps else Confinement.NONE
    tx.stack_revisions.update(replace(new, entitlements=entitlements, confinement=confinement))


def _admit_sync_problem(review: Review, old: SyncProblem | None, new: SyncProblem | None) -> None:
    for problem in filter(None, (old, new)):
        review.rights.require("update", "secret", get_owner(problem), problem.secret_name)


def _admit_revocation(review: Review, old: Revocation | None, new: Revocation | None) -> None:
    for revocation in filter(None, (old, new)):
        review.rights.require("delete", "secret", revocation.owner, revocation.name)


def _admit_sealing_key(review: Review, old: SealingKey | None, _new: SealingKey | None) -> None:
    """Accept only the cluster's first key, which the first sealed value creates."""
    if old is not None or len(review.tx.sealing_keys) > 1:
        raise AdminRequired(review.rights.user, "a change of the sealing keys")


def _admit_service_child(
    review: Review, old: Revision | Rollout | Task | None, new: Revision | Rollout | Task | None
) -> None:
    """Accept a revision, rollout or task only as a side effect of an authorized change."""
    child = new or old
    assert child is not None
    if isinstance(child, Task) and child.one_off is not None:
        admit_one_off(review, child, is_new=old is None)
    elif (child.id if isinstance(child, Rollout) else child.service_id) not in review.service_ids:
        raise AdminRequired(review.rights.user, f"a direct change of {child.id}")


# The order matters: a rule may rely on the owners that earlier rules have assigned.
_RULES: Final[Mapping[str, Callable[[Review, Any, Any], None]]] = {
    "network": admit_network,
    "cluster": admit_cluster,
    "secret": admit_secret_or_config,
    "config": admit_secret_or_config,
    "sync_problem": _admit_sync_problem,
    "revocation": _admit_revocation,
    "sealing_key": _admit_sealing_key,
    "service": admit_service,
    "claim": _admit_claim,
    "volume_operation": _admit_volume_operation,
    "standby_copy": _admit_backup_record,
    "volume_backup": _admit_backup_record,
    "backup_repository": _admit_backup_record,
    "stack_revision": _admit_stack_revision,
    "revision": _admit_service_child,
    "rollout": _admit_service_child,
    "task": _admit_service_child,
}
