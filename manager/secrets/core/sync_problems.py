"""Report why a secret is out of sync with its external store, in task errors, findings and events.

The loop that syncs the secrets records each failure as a `SyncProblem`. An outage of the whole
external store is recorded as a single problem, whose id is the name of the secret driver.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from manager.reporting.finding import FindingSubject, join_names
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret, SyncProblem
from manager.state.queries.secret_versions import get_original_name, is_older_version
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import TaskSpec


def format_problem_id(secret_name: str) -> str:
    """Return the id of a secret's sync problem, which is the same for all its versions."""
    return f"secret/{secret_name}"


def find_problem(view: View, secret: Secret) -> SyncProblem | None:
    """Return the sync problem that affects a secret, if any. All its versions share the problem."""
    if not (driver := _get_sync_driver(secret)):
        return None
    rows = view.sync_problems
    return rows.get(driver) or rows.get(format_problem_id(get_original_name(secret)))


def describe_current_problem(view: View, version: Secret | Config) -> str:
    """Return why a version is out of sync, or "" if it is in sync or is not the current version."""
    if isinstance(version, Config) or is_older_version(version):
        return ""
    problem = find_problem(view, version)
    return "" if problem is None else problem.reason


def describe_task_problem(view: View, spec: TaskSpec) -> str:
    """Return why one of a task's secrets may be out of date, or ""."""
    if not len(view.sync_problems):
        return ""
    for secret in filter(None, map(view.secrets.get, list_secret_and_config_ids(spec))):
        problem = find_problem(view, secret)
        if problem is not None and not problem.is_rollback:
            return f"secret {get_original_name(secret)} is not synced: {problem.reason}"
    return ""


def check_synced_secrets(view: View) -> Iterator[Finding]:
    """Report each secret that is out of sync. An outage of a store is a single finding."""
    for problem in view.sync_problems:
        name, reason = problem.secret_name, problem.reason
        if not name and (names := _list_affected_names(view, problem)):
            message = f"{reason}; not synced: {join_names(names)}"
            yield _report(FindingSubject("secret"), Level.ERROR, message, min(names))
        elif name and view.secrets.find(name=name) is not None:
            level = Level.WARNING if problem.is_rollback else Level.ERROR
            yield _report(FindingSubject("secret", name), level, f"not synced: {reason}", name)


def to_sync_event(event: StoreEvent) -> ObjectEvent:
    """Return the event for a sync problem that was created, updated or resolved."""
    problem = event.object
    attributes = {"name": problem.secret_name or problem.id}
    if event.action is Action.REMOVE:
        action = "sync-resumed"
    else:
        action = "sync-paused" if problem.is_rollback else "sync-failed"
        attributes["error"] = problem.reason
    return ObjectEvent("secret", action, problem.secret_id or problem.id, attributes)


def _get_sync_driver(secret: Secret) -> str:
    """Return the secret's driver name if the cluster stores a copy of the value; else ""."""
    return secret.spec.Driver.Name if secret.spec.Driver is not None and secret.spec.Data else ""


def _list_affected_names(view: View, outage: SyncProblem) -> list[str]:
    return [
        secret.spec.Name
        for secret in view.secrets
        if _get_sync_driver(secret) == outage.id and not is_older_version(secret)
    ]


def _report(subject: FindingSubject, level: Level, message: str, secret_name: str) -> Finding:
    command = f"skep secret history {shlex.quote(secret_name)}"
    return subject.report(level, "not-synced", message, command)
