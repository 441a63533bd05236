"""Compute an id for a rollout's state, which commands can pass as a precondition."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

from manager.state.objects.rollout import Rollout
from skep.api.types.rollouts import RolloutCheck

STATE_ID_SCHEMA: Final = 4
"""The first schema with state ids. An older leader would ignore the precondition."""

_LENGTH: Final = 16


def is_failing(check: RolloutCheck) -> bool:
    """Return whether a check's latest result is a failure."""
    return check.State == "failing"


def compute_state_id(rollout: Rollout, checks: Iterable[RolloutCheck]) -> str:
    """Return an id that changes with each transition and each failure, but not with the metrics.

    Failing checks are hashed too, since a recent or tolerated failure causes no transition.
    """
    failing = sorted(check.Name for check in checks if is_failing(check))
    failures = sorted(rollout.failed_checks.items())
    parts = rollout.canary, rollout.step, rollout.state.value, rollout.since_ns, failures, failing
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:_LENGTH]
