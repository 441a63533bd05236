"""Let a new deploy, such as a hotfix, supersede the deploy in progress (`replaced` in the code).

The new deploy starts from the partially updated stack, but inherits the *baseline*, the snapshot
that a rollback restores. If the new deploy fails, its rollback therefore undoes both deploys. The
new deploy never stops a running job that the superseded deploy started. A snapshot's
`contents` are its secrets and configs; a *rotation* updates one of them outside a deploy.
"""

from __future__ import annotations

import hmac
from collections.abc import Collection

from msgspec.structs import replace

from manager.orchestrator.core.exclusive_jobs import is_open_attempt
from manager.stacks.rules import read_rules
from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedContent, StackRevision, StackSnapshot, WatchedService
from manager.state.queries.node_status import is_down_but_serving, is_up
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_original_name,
)
from manager.state.queries.stacks import find_latest
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState, StackDeployRequest
from skep.api.types.tasks import TaskState


def find_in_progress(view: View | Transaction, stack: str) -> StackRevision | None:
    """Return the revision of a stack's in-progress deploy or rollback, if any."""
    latest = find_latest(view, stack)
    return None if latest is None or latest.state.is_final else latest


def find_replaced(view: View | Transaction, request: StackDeployRequest) -> StackRevision | None:
    """Return the deploy in progress, if a request takes its place.

    Every deploy replaces the rollback of a watch period: no user has started it, or expects it.
    """
    running = find_in_progress(view, request.Spec.Name)
    return running if running and (request.Replace or running.watch is not None) else None


def list_running_jobs(view: View | Transaction, revision: StackRevision) -> list[str]:
    """Return the names of the jobs that a deploy has started and that are still running."""
    services = (view.services.find(name=name) for name in list_written_services(revision))
    return [s.spec.Name for s in filter(None, services) if is_running_job(view, s)]


def is_running_job(view: View | Transaction, service: Service) -> bool:
    """Return whether a service is a job, other than a cron job, with a starting or running task."""
    if service.job is None or SCHEDULE.is_set(service.spec.Labels):
        return False
    awaits_node = read_rules(
        view, service.spec.Labels.get(NAMESPACE_LABEL, "")
    ).awaits_unreported_jobs
    return any(
        is_up(node := view.nodes.get(task.node_id))
        or (awaits_node and is_down_but_serving(node) and task.desired_state is TaskState.COMPLETE)
        for task in filter(is_open_attempt, view.tasks.by(service=service.id))
    )


def mark_superseded(revision: StackRevision, author: str, now_ns: int) -> StackRevision:
    """Return the revision, marked as superseded by the next revision."""
    reason = f"replaced by revision {revision.number + 1}" + (f" of {author}" if author else "")
    if revision.state is DeployState.ROLLING_BACK:
        reason = f"{revision.reason}; then its rollback was {reason}"
    return replace(revision, state=DeployState.SUPERSEDED, reason=reason, progress_ns=now_ns)


def take_over(tx: Transaction, replaced: StackRevision, revision: StackRevision) -> StackRevision:
    """Return a new revision that also waits for the writes of `replaced`, and can undo them."""
    written = list_written_services(replaced)
    own_names = {w.name for step in revision.next_steps for w in step.pending}
    own_names |= {watched.name for watched in revision.watched}
    unwatched = [
        WatchedService(service.id, name, service.spec_version)
        for name in written
        if name not in own_names
        and name in revision.snapshot.services
        and (service := tx.services.find(name=name))
    ]
    services = {n: saved for n, saved in revision.baseline.services.items() if n not in written}
    services |= {n: saved for n, saved in replaced.baseline.services.items() if n in written}
    return replace(
        revision,
        baseline=replace(replaced.baseline, services=services),
        watched=[*revision.watched, *unwatched],
        created_ids=[*replaced.created_ids, *revision.created_ids],
        inherited_names=written,
        changed_databases=sorted({*replaced.changed_databases, *revision.changed_databases}),
    )


def with_rotated_baseline(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Return the revision, with rotations made since it started merged into its baseline.

    Otherwise the superseding deploy would mistake them for changes made by the earlier deploy.
    """
    baseline, rotated_ids, contents = revision.baseline, {}, []
    for saved in baseline.contents:
        current = _find_current(tx, saved.id)
        if current is not None and _is_rotated(revision, saved, current):
            rotated_ids[saved.id] = current.id
            contents.append(SavedContent(current.id, current.spec.Labels))
        else:
            contents.append(saved)
    own_ids = {current.id for saved in contents if (current := _find_current(tx, saved.id))}
    for service in baseline.services.values():
        for old_id, newest in find_newest_versions(tx, service.spec.TaskTemplate).items():
            is_external = newest.id not in own_ids
            if is_external and get_current_since_ns(newest) > revision.meta.created_ns:
                rotated_ids[old_id] = newest.id
    services = {}
    for name, service in baseline.services.items():
        template = replace_version_ids(service.spec.TaskTemplate, rotated_ids)
        services[name] = replace(service, spec=replace(service.spec, TaskTemplate=template))
    snapshot = StackSnapshot(services=services, networks=baseline.networks, contents=contents)
    return replace(revision, baseline=snapshot)


def is_replaced_by_active_deploy(tx: Transaction, stack: str, current: Secret, data: bytes) -> bool:
    """Return whether a secret's `data` was replaced by the running deploy, not by a rotation."""
    revision = find_in_progress(tx, stack)
    return revision is not None and any(
        (version := tx.secrets.get(saved.id)) is not None
        and get_original_name(version) == current.spec.Name
        and hmac.compare_digest(version.spec.Data, data)
        and not _is_rotated(revision, saved, current)
        for saved in revision.baseline.contents
    )


def list_related_version_ids(
    tx: Transaction, versions: Collection[SavedContent], ids: Collection[str]
) -> set[str]:
    """Return the ids in `versions` that belong to the same secrets or configs as `ids`."""
    current_ids = {current.id for id_ in ids if (current := _find_current(tx, id_))}
    return {
        saved.id
        for saved in versions
        if (current := _find_current(tx, saved.id)) and current.id in current_ids
    }


def list_written_services(revision: StackRevision) -> list[str]:
    """Return the names of the services written by a deploy or by any deploy that it superseded."""
    return sorted({*revision.inherited_names, *(watched.name for watched in revision.watched)})


def _is_rotated(revision: StackRevision, saved: SavedContent, current: Secret | Config) -> bool:
    return get_current_since_ns(current) > max(revision.meta.created_ns, saved.replaced_ns)


def _find_current(tx: Transaction, version_id: str) -> Secret | Config | None:
    if secret := tx.secrets.get(version_id):
        return tx.secrets.find(name=get_original_name(secret))
    config = tx.configs.get(version_id)
    return config and tx.configs.find(name=get_original_name(config))
