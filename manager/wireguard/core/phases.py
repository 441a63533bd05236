"""The state machine that switches WireGuard on and off.

           at once                all have confirmed,             all have confirmed
          ────────►            and reach each other ──►            ────────────────►
    off              preparing                          switching                     on
          ◄────────            ◄───────────────────────            ◄────────────────
     all have confirmed           all have confirmed              all have confirmed

A step back to the previous phase needs no confirmation, since every node is in one of the two. So
a switch that waits for a node can always be cancelled.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.objects.cluster import ClusterWireGuard
from skep.api.types.networking.wireguard import WireGuardPhase

_PHASES: Final = tuple(WireGuardPhase)

ENCRYPTED_FROM_THE_START: Final = ClusterWireGuard(
    phase=WireGuardPhase.ON, previous_phase=WireGuardPhase.SWITCHING
)


def get_next_phase(phase: WireGuardPhase, *, is_enabled: bool) -> WireGuardPhase:
    """Return the neighbouring phase towards the setting, or the same phase if it has arrived."""
    index = _PHASES.index(phase) + (1 if is_enabled else -1)
    return _PHASES[min(max(index, 0), len(_PHASES) - 1)]


def advance(
    state: ClusterWireGuard, *, is_enabled: bool, is_confirmed: bool, is_connected: bool
) -> ClusterWireGuard:
    """Return the state after at most one step.

    is_confirmed:  all nodes that may carry traffic have applied the current phase.
    is_connected:  their interfaces work, and they reach each other.
    """
    phase = get_next_phase(state.phase, is_enabled=is_enabled)
    match state.phase, phase:
        case WireGuardPhase.OFF, WireGuardPhase.PREPARING:
            may_step = True
        case WireGuardPhase.PREPARING, WireGuardPhase.SWITCHING:
            may_step = is_confirmed and is_connected
        case _:
            may_step = phase is not state.phase and (is_confirmed or phase is state.previous_phase)
    return replace(state, phase=phase, previous_phase=state.phase) if may_step else state
