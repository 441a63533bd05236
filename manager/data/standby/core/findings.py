"""The part of `skep status` that is about standby copies and takeovers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.data.core.standby_plans import StandbyPlan, iter_labelled_slots, list_standby_plans
from manager.data.restores.core.standby import describe_loss
from manager.data.standby.core.passes import explain_pause
from manager.data.standby.core.placement import choose_copy_node, explain_unfit, find_current_copy
from manager.data.standby.core.takeover import (
    describe_left_files,
    explain_delay,
    explain_missing_data,
    is_takeover_due,
    iter_left_data,
)
from manager.data.status.core.problems import get_subject
from manager.orchestrator.claims.core.placement import get_hostname
from manager.services.core.standby_admission import iter_standby_labels
from manager.state.core.query import View
from manager.state.objects.volume_operation import Cleanup
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.standby_copies import list_standby_copies
from manager.state.queries.volume_ids import list_volume_claims, list_volume_copies
from skep.api.access.redaction import hide_in_text
from skep.api.errors import Conflict
from skep.api.labels.table.standby_copies import STANDBY_COPIES
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.process.times import format_whole_seconds

_LIST: Final = "skep volume ls"


def check_standby_copies(view: View, now_ns: int) -> Iterator[Finding]:
    """Yield the copies that are missing or late, and the takeovers that wait or have left files."""
    yield from _check_labels(view)
    for plan in list_standby_plans(view):
        visible = {name for c in plan.group.claims if c.id in view.claims for name in c.volumes}
        yield from (f for f in _check_plan(view.unfiltered, plan, now_ns) if f.Name in visible)
    yield from _check_past_takeovers(view)


def _check_labels(view: View) -> Iterator[Finding]:
    """Report the labels that no plan follows."""
    labelled = {(n, s.stack) for s in iter_labelled_slots(view) for n, _ in iter_standby_labels(s)}
    for name, stack in sorted(labelled):
        claims, scope = list_volume_claims(view, name, stack), find_stack_scope(view, stack)
        if not claims and list_volume_copies(view, name, stack):
            message, command = "its standby copy needs a home", f"skep volume adopt {name}"
        elif claims and all(find_stack_scope(view, c.owner) is not scope for c in claims):
            message = "it gets no standby copy, because the label comes from another scope"
            command = _LIST
        else:
            continue
        yield get_subject(name, stack).report(Level.WARNING, "standby-missing", message, command)


def _check_plan(view: View, plan: StandbyPlan, now_ns: int) -> Iterator[Finding]:
    for name, reason in plan.refusals.items():
        message = f"it cannot have a standby copy: {reason}"
        yield get_subject(name, plan.owner).report(Level.WARNING, "standby-missing", message, _LIST)
    if not plan.volumes:
        return
    subject = get_subject(plan.names[0], plan.owner)
    if is_takeover_due(view, plan):
        copy, home = find_current_copy(view, plan), get_hostname(view, plan.group.claims[0])
        cause = explain_delay(view, plan, now_ns) or explain_missing_data(view, plan)
        cause = cause or (explain_unfit(view, plan, copy) if copy else "")
        message = "its takeover has not started" + (cause and f": {hide_in_text(cause)}")
        command = f"skep node recover {home} --dry-run"
        yield subject.report(Level.ERROR, "takeover-blocked", message, command)
    elif plan.takeover_refusal:
        message = f"it cannot be taken over: {plan.takeover_refusal}"
        yield subject.report(Level.WARNING, "takeover-blocked", message, _LIST)
    if is_up(view.nodes.get(plan.group.node_id)) and (problem := _judge_copy(view, plan, now_ns)):
        level, reason, message = problem
        for volume in plan.volumes:
            subject = get_subject(volume.name, volume.owner)
            yield subject.report(level, reason, hide_in_text(message), _LIST)


def _judge_copy(view: View, plan: StandbyPlan, now_ns: int) -> tuple[Level, str, str] | None:
    """Return the level, the reason and the message of a plan's finding, if it has one."""
    if (copy := find_current_copy(view, plan)) is None:
        try:
            choose_copy_node(view, plan, [*view.nodes])
        except Conflict as error:
            return Level.WARNING, "standby-missing", f"it has no standby copy: {error.message}"
        return Level.PROGRESS, "standby-copying", "its standby copy is about to be made"
    node_name = get_node_name(view, copy.node_id)
    if not copy.error and (cause := explain_unfit(view, plan, copy)):
        message = f"its services cannot start on its standby copy: {cause}"
        return Level.WARNING, "standby-missing", message
    if copy.error or now_ns - (copy.time_ns or copy.meta.created_ns) > plan.late_after_ns:
        last_ns = list_standby_copies(view, plan.names[0], plan.owner)[0][0].time_ns
        state = (
            f"dates from about {format_whole_seconds(last_ns)}" if last_ns else "is not complete"
        )
        cause = copy.error or explain_pause(view, plan, copy.id) or f"{node_name} is still copying"
        return Level.WARNING, "standby-late", f"its standby copy is late, and {state}: {cause}"
    if not copy.time_ns:
        return Level.PROGRESS, "standby-copying", f"{node_name} makes its standby copy"
    return None


def _check_past_takeovers(view: View) -> Iterator[Finding]:
    for operation in view.volume_operations:
        restore, node_id = operation.restore, operation.source_node_id
        if restore is None or not restore.is_takeover:
            continue
        for volume in restore.volumes:
            if (
                volume.standby
                and Cleanup(node_id=node_id, volume=volume.name) in operation.cleanups
            ):
                message = f"{get_node_name(view, operation.target_node_id)} has taken it over: "
                message += describe_loss(volume.name, volume.standby, restore.recovered_node)
                subject = get_subject(volume.name, volume.owner)
                yield subject.report(Level.WARNING, "taken-over", message, "skep volume operations")
    for left in iter_left_data(view):
        subject = get_subject(left.volume.name, left.volume.owner)
        command = "skep volume operations --format json"
        if (count := left.source.left_file_count) is None:
            message = (
                f"{left.kept_name} may have files that this volume lacks; they have not been "
                "compared yet"
            )
            yield subject.report_unknown(Level.WARNING, "files-left-behind", message, command)
        elif count:
            message = (
                f"{describe_left_files(left, count)}: copy them back as docs/{STANDBY_COPIES.page} "
                f"describes, or give them up with `skep volume prune {left.kept_name}`"
            )
            yield subject.report(Level.WARNING, "files-left-behind", message, command)
