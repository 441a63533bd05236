"""Find out whether a release of a service has run. `skep.depends_on` delays only new releases.

A *release* is a task template, apart from its placement, its forced updates and the versions of its
secrets and configs. A release has run if one of its tasks has. Tasks are eventually deleted, so a
service with dependencies also stores the digests of its last releases that ran.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.secret_references import without_versions
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.services import UpdateState
from skep.api.types.tasks import TaskSpec

_KEPT_RELEASES: Final = 12
_DIGEST_LENGTH: Final = 16
_ROLLBACK_STATES: Final = (
    UpdateState.ROLLBACK_STARTED,
    UpdateState.ROLLBACK_PAUSED,
    UpdateState.ROLLBACK_COMPLETED,
)


def compute_release(template: TaskSpec) -> str:
    """Return the digest of a template's release."""
    release = replace(without_versions(template), ForceUpdate=0, Placement=None)
    return hashlib.sha256(msgspec.json.encode(release, order="sorted")).hexdigest()[:_DIGEST_LENGTH]


def has_started(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's current release has run; for a job, its current run."""
    tasks = view.tasks.by(service=service.id)
    if service.job is not None and not SCHEDULE.is_set(service.spec.Labels):
        return any(t.running_ns and t.job_iteration == service.job.iteration for t in tasks)
    started = _list_started_releases(service, tasks)
    status = service.update_status
    if started and status is not None and status.State in _ROLLBACK_STATES:
        return True
    return compute_release(service.spec.TaskTemplate) in started


def list_unstarted_versions(view: View, service: Service) -> frozenset[int]:
    """Return the spec versions of a service's tasks whose releases have never run."""
    tasks = view.tasks.by(service=service.id)
    templates = {task.spec_version: task.spec for task in tasks}
    if service.job is not None:
        return frozenset(() if has_started(view, service) else templates)
    started = _list_started_releases(service, tasks)
    return frozenset(v for v, spec in templates.items() if compute_release(spec) not in started)


def find_unrecorded_release(view: View, service: Service) -> str:
    """Return the current release if it has run, and the service has yet to record that."""
    release = compute_release(service.spec.TaskTemplate)
    if release in service.started_releases or view.schema < FIELDS[Service]["started_releases"]:
        return ""
    started = _list_started_releases(service, view.tasks.by(service=service.id))
    return release if release in started else ""


def with_started_release(service: Service, release: str) -> Service:
    """Return a service that has stored a release as started."""
    others = [other for other in service.started_releases if other != release]
    return replace(service, started_releases=[*others, release][-_KEPT_RELEASES:])


def _list_started_releases(service: Service, tasks: Iterable[Task]) -> set[str]:
    templates = {task.spec_version: task.spec for task in tasks if task.running_ns}
    return {*service.started_releases, *map(compute_release, templates.values())}
