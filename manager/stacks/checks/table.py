"""Run the checks of core/hazards, and stop a deploy or a rollback at a blocking hazard."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from manager.access.admission.core.references import iter_unreadable_ids
from manager.services.core.backup_settings import BackupSettings
from manager.stacks.checks.addresses import Specs, iter_host_hazards, iter_public_hazards
from manager.stacks.checks.backups import iter_backup_hazards
from manager.stacks.checks.checkout import find_checkout_hazard
from manager.stacks.checks.databases import iter_database_hazards, iter_storage_hazards
from manager.stacks.checks.mounts import iter_mount_hazards, iter_removal_hazards
from manager.stacks.checks.passwords import (
    iter_lockout_hazards,
    iter_migration_hazards,
    iter_rollout_hazards,
    map_password_changes,
)
from manager.stacks.core.dependency_graph import build_graph, order_steps
from manager.stacks.core.ended_standby_copies import iter_standby_hazards
from manager.stacks.core.first_starts import iter_first_start_hazards
from manager.stacks.core.history import list_deployed_commits
from manager.stacks.core.members import take_snapshot
from manager.stacks.write.changeset import Changeset
from manager.stacks.write.renames import check_renamed_project, iter_empty_successor_hazards
from manager.state.objects.stack import StackSnapshot
from manager.state.queries.mounts import list_mounts
from manager.state.queries.variables import hide_contents
from manager.state.queries.volume_ids import VolumeID
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import InvalidArgument
from skep.api.types.hazards import Hazard, HazardKind, describe_stop, list_unaccepted
from skep.api.types.stacks import StackDeployRequest


class HazardsNotAccepted(InvalidArgument):
    """A request has blocking hazards that it does not accept, and nothing was changed."""


def add_deploy_hazards(
    changeset: Changeset,
    request: StackDeployRequest,
    baseline: StackSnapshot,
    backups: Mapping[VolumeID, BackupSettings],
    rights: Rights | Unrestricted,
) -> None:
    """Compare the written stack with its baseline, and with its earlier backup settings."""
    tx = changeset.tx
    changeset.hazards += iter_first_start_hazards(tx, changeset.stack)
    if not baseline.services:
        check_renamed_project(changeset, request.Spec.Services)
    if changeset.errors or not changeset.changes:  # a refused service would look like a removed one
        return
    before, after = _list_specs(changeset, baseline)
    if rights is not UNRESTRICTED:
        before = _hide_unreadable(changeset, rights, before)
        after = _hide_unreadable(changeset, rights, after)
    _add_data_hazards(changeset, before, after)
    for name, spec in after.items():
        changeset.hazards += iter_storage_hazards(before.get(name), spec)
    _review_password_changes(changeset, before, after)
    removed = [s for n, s in before.items() if n not in after and n not in changeset.successors]
    changeset.hazards += iter_removal_hazards(tx, removed, after.values())
    declared = {spec.Name for spec in request.Spec.Services}
    changeset.hazards += iter_empty_successor_hazards(tx, before, after, declared)
    changeset.hazards += iter_public_hazards(before, after)
    changeset.hazards += iter_host_hazards(tx, before, after, changeset.successors)
    # A volume that is no longer mounted has its own blocking hazard.
    unmounted = _list_volumes(before) - _list_volumes(after)
    volumes = {volume for volume, _ in backups} - unmounted
    changeset.hazards += iter_backup_hazards(tx, backups, changeset.list_pruned_services(), volumes)
    if hazard := find_checkout_hazard(list_deployed_commits(tx, changeset.stack), request):
        changeset.hazards.append(hazard)
    if changeset.preview is not None:  # the author of a pull request cannot pass --accept
        hint = (
            f". Or start afresh: run `skep stack rm {changeset.stack}`, or close and reopen the "
            "pull request"
        )
        changeset.hazards = [
            replace(h, Remedy=h.Remedy + hint) if h.Name and h.Kind == HazardKind.DATA else h
            for h in changeset.hazards
        ]


def add_rollback_hazards(changeset: Changeset, baseline: StackSnapshot) -> None:
    """Compare the restored stack with its baseline.

    The revision has run as a whole, so the loss of a later port or service does not block.
    """
    if changeset.errors:
        return
    before, after = _list_specs(changeset, baseline)
    if after.keys() <= before.keys():  # otherwise, a service may return under its old name
        removed = {f"service {name}" for name in before.keys() - after.keys()}
        changeset.hazards = [
            replace(hazard, Name="") if hazard.Object in removed else hazard
            for hazard in changeset.hazards
        ]
    _add_data_hazards(changeset, before, after)
    changeset.hazards += [replace(h, Name="") for h in iter_public_hazards(before, after)]


def require_acceptance(
    changeset: Changeset, planned: Iterable[Hazard], accepted: Collection[str]
) -> None:
    """Check the hazards of a transaction, and those of its plan. Errors: HazardsNotAccepted."""
    hazards = {hazard.Name: hazard for hazard in (*planned, *changeset.list_hazards())}
    unaccepted = list_unaccepted(hazards.values(), accepted)
    if unaccepted and changeset.rules.stops_at_hazards and not changeset.errors:
        raise HazardsNotAccepted(describe_stop(changeset.stack, unaccepted))
    changeset.warnings += [
        f"--accept {name} has no effect, since no hazard has this name: remove it"
        for name in accepted
        if name not in hazards
    ]


def _review_password_changes(changeset: Changeset, before: Specs, after: Specs) -> None:
    changes = map_password_changes(changeset.tx, before, after)
    changeset.hazards += iter_lockout_hazards(changeset.tx, changes, after)
    if changeset.rules.keeps_variables:
        changeset.changed_databases = [n for n, c in changes.items() if c.has_manual_password]
    else:
        changes = {name: change for name, change in changes.items() if change.passwords}
    in_rollout = [change.Name for change in changeset.changes if change.Strategy]
    changeset.hazards += iter_rollout_hazards(before, after, changes, in_rollout)
    if declared := [name for name, change in changes.items() if change.passwords]:
        changed = after.keys() & {c.Name for c in changeset.changes if c.Kind == "service"}
        steps = order_steps(build_graph(changeset.stack, [*after.values()]), changed)
        changeset.hazards += iter_migration_hazards(before, after, declared, steps)


def _list_specs(changeset: Changeset, baseline: StackSnapshot) -> tuple[Specs, Specs]:
    target = take_snapshot(changeset.tx, changeset.stack, without_ids=changeset.pruned_ids)
    before, after = ({n: saved.spec for n, saved in s.services.items()} for s in (baseline, target))
    return before, after


def _hide_unreadable(changeset: Changeset, rights: Rights, specs: Specs) -> Specs:
    """Keep hazards from confirming guesses: admission checks neither old nor unchanged specs."""
    return {
        name: hide_contents(spec, iter_unreadable_ids(changeset.tx, rights, changeset.stack, spec))
        for name, spec in specs.items()
    }


def _list_volumes(specs: Specs) -> set[str]:
    return {m.Source or "" for s in specs.values() for m in list_mounts(s.TaskTemplate)}


def _add_data_hazards(changeset: Changeset, before: Specs, after: Specs) -> None:
    tx = changeset.tx
    for name, old in before.items():
        new = after.get(changeset.successors.get(name, [name])[0])
        if new is not None and new != old:
            changeset.hazards += iter_mount_hazards(tx, old, new)
            changeset.hazards += iter_database_hazards(tx, old, new)
    changeset.hazards += iter_standby_hazards(before.values(), after.values())
