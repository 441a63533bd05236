"""Remember which releases of a service have run, since only a first start needs its dependencies.

A *release* is a task template, ignoring its placement, its `ForceUpdate` and the versions of its
secrets and configs. Tasks are eventually deleted, so a service with dependencies also stores the
digests of its most recently started releases.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.orchestrator.core.immediate import has_rollback_status
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.secret_references import clear_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.task_groups import group_tasks
from skep.api.labels.table.services import (
    SCHEDULE,
)
from skep.api.types.tasks import TaskSpec

_MAX_RECORDED_RELEASES: Final = 12
_DIGEST_LENGTH: Final = 16


def compute_release_digest(template: TaskSpec) -> str:
    """Return the digest of a template's release."""
    release = replace(clear_version_ids(template), ForceUpdate=0, Placement=None)
    return hashlib.sha256(msgspec.json.encode(release, order="sorted")).hexdigest()[:_DIGEST_LENGTH]


def has_started(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's current release, or a job's current run, has started."""
    tasks = _sample_versions(view, service)
    if service.job is not None and not SCHEDULE.is_set(service.spec.Labels):
        return any(t.running_ns and t.job_iteration == service.job.iteration for t in tasks)
    started = _list_started_releases(service, tasks)
    if started and has_rollback_status(service):
        return True
    return compute_release_digest(service.spec.TaskTemplate) in started


def list_unstarted_versions(view: View | Transaction, service: Service) -> frozenset[int]:
    """Return the spec versions of a service's tasks whose releases have never run."""
    tasks = _sample_versions(view, service)
    templates = {task.spec_version: task.spec for task in tasks}
    if service.job is not None:
        return frozenset(() if has_started(view, service) else templates)
    started = _list_started_releases(service, tasks)
    return frozenset(
        v for v, spec in templates.items() if compute_release_digest(spec) not in started
    )


def list_waiting_versions(view: View | Transaction, service: Service) -> frozenset[int]:
    """Return the spec versions of earlier updates that have waited too, such as a rotation's."""
    tasks = _sample_versions(view, service) if service.job is None else []
    has_run = {task.spec_version for task in tasks if task.running_ns}
    waiting = {task.spec_version for task in tasks} - has_run if has_run else set()
    return list_unstarted_versions(view, service) | waiting


def find_unrecorded_release(view: View, service: Service) -> str:
    """Return the current release if it has run but is not yet recorded as started, else ""."""
    release = compute_release_digest(service.spec.TaskTemplate)
    if release in service.started_releases or view.schema < FIELDS[Service]["started_releases"]:
        return ""
    started = _list_started_releases(service, _sample_versions(view, service))
    return release if release in started else ""


def with_started_release(service: Service, release: str) -> Service:
    """Return a copy of the service with the release recorded as started."""
    others = [other for other in service.started_releases if other != release]
    return replace(service, started_releases=[*others, release][-_MAX_RECORDED_RELEASES:])


def _sample_versions(view: View | Transaction, service: Service) -> list[Task]:
    """Return, for each spec version and run, one task that has started and one that has not."""
    with group_tasks(view, service.id, _get_version_key) as groups:
        return [*map(view.tasks.require, sorted(task_ids[-1] for task_ids in groups.values()))]


def _get_version_key(task: Task) -> tuple[int, int | None, bool]:
    return task.spec_version, task.job_iteration, bool(task.running_ns)


def _list_started_releases(service: Service, tasks: Iterable[Task]) -> set[str]:
    templates = {task.spec_version: task.spec for task in tasks if task.running_ns}
    return {*service.started_releases, *map(compute_release_digest, templates.values())}
