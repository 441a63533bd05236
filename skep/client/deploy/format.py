"""Format stack plans, deploy progress and deploy results as text."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from msgspec.structs import replace

from skep.api.access.redaction import HIDDEN
from skep.api.behavior_changes.v0_6 import COMPOSE_KEYS_IN_PLANS
from skep.api.labels.table.services import BUILT_FILES, BUILT_FROM, BUILT_WITH
from skep.api.reasons.updates import DeployReason, parse_deploy_reason
from skep.api.types.deploys.stacks import (
    IMAGE_LABEL,
    DeployState,
    FailedTask,
    FieldChange,
    ServiceState,
    StackChange,
    StackDefaults,
    StackHistoryEntry,
    StackPlan,
    StackRollbackPlan,
    StackServiceStatus,
    StackStatus,
    TaskForecast,
    WatchState,
    WatchStatus,
)
from skep.client.compose.core.failover_changes import fold_failover
from skep.client.core.compose_fields import translate_fields
from skep.client.core.deploy_progress import with_probe
from skep.client.output.terminal import Color, colored
from skep.client.times import format_time

_ACTION_SYMBOLS: Mapping[str, tuple[str, Color]] = {
    "create": ("+", "green"),
    "update": ("~", "yellow"),
    "remove": ("-", "red"),
}
_STATE_PHRASES = {
    DeployState.DEPLOYING: "is being deployed",
    DeployState.PAUSED: "is paused",
    DeployState.ROLLING_BACK: "has failed, and the stack is being rolled back",
    DeployState.DEPLOYED: "is deployed",
    DeployState.ROLLED_BACK: "has failed, and the stack was rolled back",
    DeployState.ROLLBACK_FAILED: "has failed, and so has its rollback",
    DeployState.SUPERSEDED: "was superseded, and not rolled back",
}
_ABORTED_STATE_PHRASES = _STATE_PHRASES | {
    DeployState.ROLLING_BACK: "is being rolled back",
    DeployState.ROLLED_BACK: "was rolled back",
    DeployState.ROLLBACK_FAILED: "could not be rolled back",
}
_IMAGE_LABEL_PATHS = [f"Labels.{key}" for key in (IMAGE_LABEL, BUILT_FROM, BUILT_FILES, BUILT_WITH)]
_COMMON_PREFIX = re.compile(r"^TaskTemplate\.(ContainerSpec\.)?|^Mode\.Replicated\.")
_DIGEST = re.compile(r"(@sha256:[0-9a-f]{12})[0-9a-f]{52}$")
_DURATION_PATH = re.compile(
    r"(Config|Policy|Healthcheck)\.(Delay|Monitor|Window|\w*Interval|Timeout|StartPeriod)$"
    r"|Spec\.StopGracePeriod$"
)


def format_plan(plan: StackPlan) -> Iterator[str]:
    """Yield a plan's changes, followed by a summary line."""
    for build in plan.Builds or ():
        yield colored("* build ", "green") + build.describe()
    yield from format_changes(plan.Changes, plan.Defaults)
    counts = Counter(change.Action for change in plan.Changes)
    if plan.Errors:
        return
    totals = ", ".join(f"{counts[action]} to {action}" for action in _ACTION_SYMBOLS)
    yield f"Plan {plan.ID}: {totals}." if counts else f"Stack {plan.Stack} has no changes."


def format_rollback_plan(plan: StackRollbackPlan) -> Iterator[str]:
    """Yield a rollback's changes, followed by a summary line with its revision."""
    yield from format_changes(plan.Changes, plan.Defaults)
    if plan.Errors:
        return
    action = "undo the deploy of" if plan.IsAborted else "return to"
    effect = "" if plan.Changes else ", which needs no changes"
    yield f"A rollback would {action} revision {plan.Revision} of stack {plan.Stack}{effect}."


def format_changes(changes: Sequence[StackChange], defaults: StackDefaults | None) -> Iterator[str]:
    """Yield one line for each changed object, and one for each of its changed fields."""
    has_compose_keys = defaults is not None and defaults.includes(COMPOSE_KEYS_IN_PLANS)
    for change in _join_new_objects(changes) if has_compose_keys else changes:
        symbol, color = _ACTION_SYMBOLS[change.Action]
        effects = [*_describe_tasks(change.Tasks or TaskForecast())]
        effects += [f"as a {change.Strategy} rollout"] if change.Strategy else []
        suffix = f" ({', '.join(effects)})" if effects else ""
        yield colored(f"{symbol} {change.Kind} {change.Name}", color) + suffix
        is_new_image = any(field.Path.endswith("Spec.Image") for field in change.Fields)
        fields = [f for f in change.Fields if not (is_new_image and f.Path in _IMAGE_LABEL_PATHS)]
        if has_compose_keys:
            fields = [*_translate_fields(change, fields)]
        for field in fields:
            old, new = (_format_value(field.Path, text) for text in (field.Old, field.New))
            yield f"    {_COMMON_PREFIX.sub('', field.Path)}: {old} -> {new}"


def _join_new_objects(changes: Sequence[StackChange]) -> Iterator[StackChange]:
    """Join the new objects of each kind, unless they have tasks or fields to show."""

    def get_kind(change: StackChange) -> str:
        is_plain = change.Action == "create" and change.Kind != "service" and not change.Fields
        return change.Kind if is_plain else ""

    for kind, group in groupby(changes, get_kind):
        if kind:
            yield StackChange(Kind=kind, Name=", ".join(c.Name for c in group), Action="create")
        else:
            yield from group


def _translate_fields(change: StackChange, fields: Sequence[FieldChange]) -> Iterator[FieldChange]:
    if change.Kind == "service":
        yield from translate_fields(fold_failover(change.Name, fields))
        return
    for field in fields:
        name, dot, key = field.Path.partition(".")
        yield replace(field, Path=name.lower() + dot + key)


def format_state(stack: str, revision: StackHistoryEntry) -> str:
    """Return the state of a revision, as the start of a sentence."""
    is_aborted = DeployReason.ABORTED in parse_deploy_reason(revision.Reason)
    phrases = _ABORTED_STATE_PHRASES if is_aborted else _STATE_PHRASES
    text = f"Revision {revision.Number} of stack {stack} {phrases[revision.State]}"
    has_phase = revision.State is DeployState.DEPLOYING and revision.phase
    return f"{text} (phase {revision.phase})" if has_phase else text


def format_result(
    stack: str, revision: StackHistoryEntry, tasks: Sequence[FailedTask]
) -> list[str]:
    """Return the state of a revision with its reason, and its failed tasks."""
    text = format_state(stack, revision)
    headline = f"{text}: {revision.Reason}" if revision.Reason else f"{text}."
    watch = revision.Watch if revision.State is DeployState.DEPLOYED else None
    watch_lines = [] if watch is None else [_format_watch(watch)]
    return [headline, *watch_lines, *_format_failures(revision, tasks)]


def _format_watch(watch: WatchStatus) -> str:
    end = format_time(watch.EndsAt)
    return {
        WatchState.WATCHING: f"It is watched until {end}, and is rolled back if it fails.",
        WatchState.PASSED: f"It passed its watch period at {end}.",
        WatchState.FAILED: f"It failed in its watch period, at {end}: {watch.Reason}",
        WatchState.CANCELLED: f"Its watch period was cancelled at {end}: {watch.Reason}",
    }[watch.State]


def format_service_state(service: StackServiceStatus) -> str:
    """Return the state of a service in a deploy, with its reason; "" if it is not affected."""
    state = (service.State or "").replace("_", " ")
    needs_state = service.State in (ServiceState.FAILED, ServiceState.HALTED)
    message = with_probe(service.Message, service)
    return f"{state}: {message}" if needs_state else message or state


def _describe_tasks(tasks: TaskForecast) -> Iterator[str]:
    counts = {
        "started": tasks.Started,
        "replaced": tasks.Replaced,
        "reloaded": tasks.Reloaded,
        "stopped": tasks.Stopped,
        "without a node": sum(tasks.Unplaced.values()),
    }
    for effect, count in counts.items():
        if count:
            yield f"{count} {'task' if count == 1 else 'tasks'} {effect}"


def _format_value(path: str, text: str | None) -> str:
    if text is None:
        return "(none)"
    if text.isdecimal() and _DURATION_PATH.search(path):
        return f"{int(text) / 1e9:g}s"
    return _DIGEST.sub(r"\1", text) or '""'


def _format_failures(revision: StackHistoryEntry, tasks: Sequence[FailedTask]) -> Iterator[str]:
    """Yield details of a revision's failed tasks and errors, omitting duplicate error messages."""
    names = {task.Name for task in tasks}
    shown_errors = [revision.Reason, revision.Watch.Reason if revision.Watch else ""]

    def format_error_line(subject: str, error: str) -> str:
        is_new = not any(error in text for text in shown_errors)
        shown_errors.append(error)
        return f"  {subject}: {error}" if is_new else f"  {subject}"

    for task in tasks:
        yield format_error_line(f"{task.Name} on {task.Node}", task.Error)
        if HIDDEN in (task.Log, task.HealthOutput):
            yield "    its output is hidden: you lack the right to read logs"
            continue
        yield from _quote("last lines of its log", task.Log)
        yield from _quote("last health check", task.HealthOutput)
        if task.Note or not task.Log:
            yield f"    {task.Note or 'its log is empty'}"
    for line in revision.Errors:
        name, _, error = line.partition(": ")
        if name not in names:
            yield format_error_line(name, error)


def _quote(title: str, text: str) -> Iterator[str]:
    if text:
        yield f"    {title}:"
        for line, copies in groupby(text.split("\n")):
            count = len([*copies])
            yield f"    {colored('|', 'dim')} {line}" + (f" ({count} times)" if count > 1 else "")


def list_stopped_services(status: StackStatus | None) -> list[str]:
    """Return the services that should have a running task, and have none."""
    services = status.Services if status else ()
    return [s.Name for s in services if s.IsDown or (s.DesiredTasks and not s.RunningTasks)]
