"""The scheduler's hooks for claims, and for volumes without a claim."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.binding import reserve_node
from manager.orchestrator.claims.core.consumers import State, may_have_claims
from manager.orchestrator.claims.core.placement import explain_pending, pin_or_hold
from manager.orchestrator.claims.core.same_node import is_member_task
from manager.orchestrator.data_loss.core.absent_nodes import explain_wait_for_volume
from manager.scheduler.core.place import NO_NODE
from manager.scheduler.loop import ClaimHooks
from manager.state.objects.task import Task


def _may_apply(state: State, task: Task) -> bool:
    return may_have_claims(state, task) or is_member_task(task)


def _pin(state: State, task: Task) -> Task:
    pinned = pin_or_hold(state, task)
    is_held = pinned is task and explain_wait_for_volume(state, task)
    return replace(task, node_id=NO_NODE) if is_held else pinned


def _explain(state: State, task: Task, reason: str) -> str:
    return explain_pending(state, task, explain_wait_for_volume(state, task) or reason)


CLAIM_HOOKS: Final = ClaimHooks(
    may_apply=_may_apply, pin=_pin, reserve=reserve_node, explain=_explain
)
