"""The scheduler's hooks for claims."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.claims.core.binding import reserve_node
from manager.orchestrator.claims.core.consumers import may_have_claims
from manager.orchestrator.claims.core.placement import explain_pending, pin_or_hold
from manager.scheduler.loop import ClaimHooks

CLAIM_HOOKS: Final = ClaimHooks(
    may_apply=may_have_claims, pin=pin_or_hold, reserve=reserve_node, explain=explain_pending
)
