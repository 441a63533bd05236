"""The description of a task's log, and whether a manager's request selects it."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from skep.api.stack_patterns import StackMap
from skep.api.types.auth.access import get_scope_name
from skep.api.types.monitoring.kept_logs import KeptLogSelector, matches_task_ref

FORMAT_VERSION: Final = 1


class TaskLog(Struct, frozen=True, kw_only=True, gc=False):
    """Names and authorizes a log once its task and service are gone. Stored beside the log.

    task_id:      "" if the description was lost, and with it who may read the log.
    stack:        the stack in the service's labels, if the same stack owns the service.
    owner:        the stack that owns the service.
    scope:        the identity of the owner's scope when the container was created, if any.
    preview_id:   the preview that the task belongs to, if any.
    finished_ns:  0 while the task runs.
    removed_ns:   0 while the log is in its container's directory.
    is_cut:       the oldest lines were dropped for lack of space.
    """

    version: int = FORMAT_VERSION
    container_id: str
    task_id: str
    slot: int = 0
    node_id: str = ""
    service_id: str = ""
    service_name: str = ""
    stack: str = ""
    owner: str = ""
    scope: str = ""
    preview_id: str = ""
    exit_code: int = 0
    created_ns: int = 0
    started_ns: int = 0
    finished_ns: int = 0
    removed_ns: int = 0
    is_cut: bool = False


def is_selected(log: TaskLog, selector: KeptLogSelector) -> bool:
    """Return whether a log passes a selector's filters, and its user may access the log."""
    if not log.task_id or log.preview_id in selector.ended_previews:
        return False
    if selector.task and not matches_task_ref(log.task_id, selector.task):
        return False
    if selector.removed_before_ns and not 0 < log.removed_ns < selector.removed_before_ns:
        return False
    has_service = log.service_id in selector.service_ids
    return (has_service or _passes_filters(log, selector)) and (
        selector.is_unrestricted or _is_in_scope(log, selector, has_service=has_service)
    )


def _passes_filters(log: TaskLog, selector: KeptLogSelector) -> bool:
    services = selector.services
    return (
        selector.stack in ("", log.stack)
        and selector.owner in (None, log.owner)
        and (not services or log.service_name in services or log.service_id in services)
    )


def _is_in_scope(log: TaskLog, selector: KeptLogSelector, *, has_service: bool) -> bool:
    """Check the log's own scope too, since a stack's name can pass to another scope.

    A log from before its stack had a scope goes with its service, for as long as that exists.
    """
    scope = StackMap(selector.scopes).get(log.owner)
    is_same = scope in (log.scope, get_scope_name(log.scope))
    return scope is not None and (is_same or (not log.scope and has_service))
