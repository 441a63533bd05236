"""Tell what a preview's removal waits for, and report it as events and findings."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.previews.core.members import State, list_members, list_secrets_and_configs, list_tasks
from manager.reporting.finding import FindingSubject, format_span, join_names
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.preview import Preview
from manager.state.objects.stack import StackRevision
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.previews import find_preview, list_previews, list_uncleaned_nodes
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.stacks import find_latest
from skep.api.types.deploys.environments import PreviewRemoval
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.nodes import has_engine
from skep.process.times import MINUTE_NS

_STUCK_NS: Final = 5 * MINUTE_NS


def list_data_nodes(state: State, preview: Preview) -> list[Node]:
    """Return the nodes that may have data of a preview. No report proves that a node has none."""
    return [
        node
        for node in state.nodes
        if has_engine(node.description) and has_engine_0_5(node)
        if is_up(node) or not 0 < node.offline_since_ns < preview.started_ns
    ]


def explain_activity(state: State, stack: str) -> str:
    """Return what may still use a preview's data on a node that is up; "" if nothing does."""
    if any(not service.is_removed for service in list_members(state.services, stack)):
        return "its services are being removed"
    node_ids = {task.node_id for task in list_tasks(state, stack)}
    if names := [get_node_name(state, id_) for id_ in node_ids if is_up(state.nodes.get(id_))]:
        return f"its tasks on {join_names(names)} have not stopped"
    for operation in state.volume_operations.by(owner=stack):
        nodes = (state.nodes.get(cleanup.node_id) for cleanup in operation.cleanups)
        if operation.is_active or any(map(is_up, nodes)):
            return f"the {operation.title} has not ended"
    origins = (other.origin for other in state.volume_operations if other.is_active)
    is_read = any(origin and origin.stack == stack and not origin.time_ns for origin in origins)
    return "another stack is copying its data" if is_read else ""


def describe_removal(view: View, stack: str) -> PreviewRemoval:
    """Return the progress of a stack's removal, and the objects that it still has."""
    preview = find_preview(view, stack)
    if find_latest(view, stack) and not (preview and preview.is_ending):
        return PreviewRemoval()  # the name has a new stack
    copies = view.node_volumes.by(owner=stack)
    objects = {
        *(f"volume {c.name}" for c in copies if preview is None or c.preview_id == preview.id),
        *(f"network {network.spec.Name}" for network in list_members(view.networks, stack)),
        *(
            f"{table.kind} {get_original_name(version)}"
            for table, version in list_secrets_and_configs(view, stack)
        ),
    }
    return PreviewRemoval(
        Waiting="" if preview is None else _explain_wait(view, stack, preview),
        Objects=sorted(objects),
        Nodes=sorted(node.display_name for node in list_uncleaned_nodes(view, stack)),
    )


def _explain_wait(view: View, stack: str, preview: Preview) -> str:
    activity = explain_activity(view.unfiltered, stack)
    return activity or preview.problem or "the nodes are deleting its data"


def check_previews(view: View, now_ns: int) -> Iterator[Finding]:
    """Report the removals that run or are stuck, and the volumes that no removal will delete."""
    previews = list_previews(view)
    for stack, preview in previews.items():
        if preview.is_ending:
            yield _report_removal(view, stack, preview, now_ns - preview.ended_ns)
    known_ids = {preview.id for preview in previews.values()}
    for node in view.nodes.scan():
        known_ids.update(ended.id for ended in node.ended_previews)
        # The stack is not named, since every scope sees the nodes.
        if is_up(node) and any(ended.problem for ended in node.ended_previews):
            message = "it has failed to delete the data of a removed preview: see its daemon's log"
            subject = FindingSubject("node", node.display_name, node.id)
            yield subject.report(
                FindingLevel.WARNING, "removal-stuck", message, "skep doctor --bundle"
            )
    for copy in view.node_volumes.by(origin="preview"):
        if copy.preview_id not in known_ids:
            message = "it belongs to a preview that this cluster does not know, so it never expires"
            command = f"skep volume rm {copy.copy_of or copy.name}"
            subject = FindingSubject("volume", copy.name, stack=copy.owner)
            yield subject.report(FindingLevel.WARNING, "preview-unknown", message, command)


def _report_removal(view: View, stack: str, preview: Preview, age_ns: int) -> Finding:
    subject, command = FindingSubject("stack", stack), f"skep stack rm {stack}"
    wait = _explain_wait(view, stack, preview)
    if age_ns < _STUCK_NS:
        message = f"the preview is being removed: {wait}"
        return subject.report(FindingLevel.PROGRESS, "removing", message, command)
    message = f"the removal of the preview has not ended after {format_span(age_ns)}: {wait}"
    return subject.report(FindingLevel.WARNING, "removal-stuck", message, command)


def to_preview_event(event: StoreEvent) -> ObjectEvent | None:
    """Return an event for the start or the end of a preview's removal; else None."""
    revision: StackRevision = event.object
    preview, environment = revision.preview, revision.environment
    if preview is None or environment is None or not preview.is_ending:
        return None
    if event.action is Action.REMOVE:
        action = "removed"
    elif event.old is not None and not event.old.preview.is_ending:
        action = "expired" if preview.has_expired else "removing"
    else:
        return None
    attributes = {"name": revision.stack, "environment": environment.Name}
    return ObjectEvent("stack", action, revision.stack, attributes)
