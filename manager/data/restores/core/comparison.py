"""Read from a load's last lines how the loaded data compares with its dump's inventory."""

from __future__ import annotations

from collections.abc import Sequence

from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from skep.api.behavior_changes.v0_6 import DIFFERENT_LOADS
from skep.api.recipes.inventory import COMPARED, DIFFERENCE, NOT_COMPARED
from skep.api.recipes.recipe import WARNING_PREFIX


def permits_differences(state: State, operation: VolumeOperation) -> bool:
    """Return whether a load that differs from its inventory succeeds with a warning."""
    if operation.trial or operation.upgrade:
        return False
    is_forced = operation.restore is not None and operation.restore.skips_rollback
    return is_forced or is_change_disabled(state, DIFFERENT_LOADS)


def explain_differences(lines: Sequence[str]) -> str:
    """Return the differences that a load has reported; "" if there are none."""
    differences = "; ".join(_select(lines, DIFFERENCE))
    return differences and f"the loaded data differs from its dump ({differences})"


def list_load_notes(volume: str, lines: Sequence[str]) -> list[str]:
    """Return the verdict and the warnings of a load that has succeeded."""
    warnings = [f"warning: {volume}: {text}" for text in _select(lines, WARNING_PREFIX)]
    if differences := explain_differences(lines):
        return [f"warning: {volume}: {differences}", *warnings]
    if reason := explain_no_comparison(lines):
        return [f"{volume} was not compared: {reason}", *warnings]
    return [f"{volume} was compared: {_select(lines, COMPARED)[-1]}", *warnings]


def explain_no_comparison(lines: Sequence[str]) -> str:
    """Return why a load that has succeeded was not compared; "" if it was."""
    reasons = _select(lines, NOT_COMPARED) or ["its load has reported no comparison"]
    return "" if _select(lines, COMPARED) else reasons[-1]


def _select(lines: Sequence[str], prefix: str) -> list[str]:
    return [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]
