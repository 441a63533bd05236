"""Weigh the nodes' clocks against the cluster time and the leader's clock.

The cluster time only ever steps to the leader's own clock. Nodes can hasten or prevent that, but
cannot set a time. All offsets are relative to the cluster time.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from manager.state.core.leader_time import TOLERANCE_NS
from skep.process.times import MAX_SKEW_NS

_CONFIRMED_STEP_S: Final = 10.0
_SINGLE_NODE_STEP_S: Final = 60.0
_NO_READINGS_S: Final = 30.0
UNDECIDED_S: Final = 600.0
"""After this long, a manager believes its own clock unless a majority contradicts it."""


class ClockVerdict(Struct, frozen=True, kw_only=True):
    """The result of comparing the clocks.

    step_after_s:     how long the leader's clock must keep its offset before the time follows it.
    confirm_after_s:  how long a leader that has only its own clock waits before it trusts the time.
    is_disputed:      most nodes are far from the cluster time.
    blames_leader:    the leader's clock has left the cluster time alone, or is far from most nodes.
    """

    step_after_s: float
    confirm_after_s: float
    is_disputed: bool
    blames_leader: bool


def judge_clocks(wall_ns: int, nodes_ns: Sequence[int], *, is_single_node: bool) -> ClockVerdict:
    """Judge the offset of the leader's clock, given the offsets of the other nodes' clocks."""
    has_jumped = abs(wall_ns) > TOLERANCE_NS
    nodes_ns = sorted(nodes_ns)
    near = nodes_ns[bisect_left(nodes_ns, -MAX_SKEW_NS) : bisect_right(nodes_ns, MAX_SKEW_NS)]
    in_favor = against = 0
    if has_jumped:
        in_favor = sum(abs(offset - wall_ns) < min(abs(offset), MAX_SKEW_NS) for offset in nodes_ns)
        against = sum(abs(offset) <= abs(offset - wall_ns) for offset in near)
    is_supported = in_favor >= max(against, 1)
    is_outvoted = _is_far_from_most(wall_ns, nodes_ns) or against > in_favor + 1

    if is_outvoted or not has_jumped:
        step_after_s = math.inf
    elif is_supported:
        step_after_s = _CONFIRMED_STEP_S
    else:
        step_after_s = _SINGLE_NODE_STEP_S if is_single_node else UNDECIDED_S

    is_disputed = _is_far_from_most(0, nodes_ns)
    if near and 2 * len(near) >= len(nodes_ns):
        confirm_after_s = 0.0
    elif is_disputed or abs(wall_ns) > MAX_SKEW_NS:
        confirm_after_s = math.inf
    elif is_single_node:
        confirm_after_s = 0.0
    else:
        confirm_after_s = UNDECIDED_S if nodes_ns else _NO_READINGS_S

    return ClockVerdict(
        step_after_s=step_after_s,
        confirm_after_s=confirm_after_s,
        is_disputed=is_disputed or (is_supported and abs(wall_ns) > MAX_SKEW_NS),
        blames_leader=is_outvoted or (has_jumped and not is_supported),
    )


def _is_far_from_most(offset_ns: int, sorted_ns: Sequence[int]) -> bool:
    """Return whether a majority, of the nodes and the leader, is far to one side of a clock."""
    ahead = len(sorted_ns) - bisect_right(sorted_ns, offset_ns + MAX_SKEW_NS)
    behind = bisect_left(sorted_ns, offset_ns - MAX_SKEW_NS)
    return 2 * max(ahead, behind) > len(sorted_ns) + 1
