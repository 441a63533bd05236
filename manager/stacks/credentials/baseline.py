"""Put the credentials that a deploy has brought into the baseline to which it rolls back."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from manager.orchestrator.core.kept_variables import CredentialHistory
from manager.stacks.core.members import take_snapshot
from manager.stacks.rules import read_revision_rules
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.stack import SavedContent, SavedService, StackRevision, StackSnapshot
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_original_name,
)
from skep.api.types.deploys.contents import Cause


def with_deployed_secrets(
    tx: Transaction, revision: StackRevision, only_ids: Collection[str] | None = None
) -> StackRevision:
    """Return the revision, updated so that a rollback keeps the secret values deployed so far.

    only_ids:  the current versions to keep; None for all, and for plain variables too.
    """
    if only_ids is None:
        revision = with_deployed_variables(tx, revision, take_snapshot(tx, revision.stack))
    current_by_old_id: dict[str, Secret] = {}
    for saved in revision.baseline.contents:
        version = tx.secrets.get(saved.id)
        current = version and tx.secrets.find(name=get_original_name(version))
        if current and current.id != saved.id and (only_ids is None or current.id in only_ids):
            current_by_old_id[saved.id] = current
    new_ids = {old_id: current.id for old_id, current in current_by_old_id.items()}
    earlier_ids = _map_kept_versions(tx, revision.baseline) if only_ids is None else {}

    def keep(saved: SavedService) -> SavedService:
        template = replace_version_ids(saved.spec.TaskTemplate, earlier_ids | new_ids)
        return replace(saved, spec=replace(saved.spec, TaskTemplate=template))

    baseline = replace(
        revision.baseline,
        services={name: keep(saved) for name, saved in revision.baseline.services.items()},
        contents=[
            SavedContent(current_by_old_id[saved.id].id, current_by_old_id[saved.id].spec.Labels)
            if saved.id in current_by_old_id
            else saved
            for saved in revision.baseline.contents
        ],
    )
    created_ids = [id_ for id_ in revision.created_ids if id_ not in new_ids.values()]
    return replace(revision, baseline=baseline, created_ids=created_ids)


def _map_kept_versions(tx: Transaction, baseline: StackSnapshot) -> dict[str, str]:
    """Map the secrets of a later step's services to the versions that earlier steps have kept."""
    kept_ids = {saved.id for saved in baseline.contents}
    return {
        old_id: newest.id
        for saved in baseline.services.values()
        for old_id, newest in find_newest_versions(tx, saved.spec.TaskTemplate).items()
        if isinstance(newest, Secret)
        and newest.id in kept_ids
        and newest.records
        and newest.records[-1].cause is Cause.STACK_DEPLOY
    }


def with_deployed_variables(
    tx: Transaction, revision: StackRevision, deployed: StackSnapshot
) -> StackRevision:
    """Return the revision, updated so that a rollback keeps the credentials of `deployed`."""
    if not read_revision_rules(tx, revision).keeps_variables:
        return revision
    baseline = revision.baseline.services
    present = {name: saved.spec for name, saved in deployed.services.items()}
    history = CredentialHistory(tx, revision.stack, present, [s.spec for s in baseline.values()])
    services = {name: replace(s, spec=history.keep(s.spec)) for name, s in baseline.items()}
    return replace(revision, baseline=replace(revision.baseline, services=services))


def find_rotations(tx: Transaction, baseline: StackSnapshot, since_ns: int) -> dict[str, str]:
    """Map a baseline's secret and config ids to the versions made current after `since_ns`."""
    replaced_ns = {  # used to ignore the writes of the deploy's own later steps
        get_original_name(version): saved.replaced_ns
        for saved in baseline.contents
        if (version := tx.secrets.get(saved.id) or tx.configs.get(saved.id))
    }
    return {
        old_id: newest.id
        for saved in baseline.services.values()
        for old_id, newest in find_newest_versions(tx, saved.spec.TaskTemplate).items()
        if get_current_since_ns(newest) > max(since_ns, replaced_ns.get(newest.spec.Name, 0))
    }
