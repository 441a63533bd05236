"""Decides whether the member that Patroni has elected may be promoted yet.

Patroni compares positions while the standbys may still confirm commits of the former primary,
and it skips the comparison for a switchover's candidate. This check closes both gaps.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass


@dataclass(frozen=True)
class LogEnd:
    """The end of a member's log, and the slots from which it may still receive more.

    A server that does not answer has no `position`, which is a timeline and a byte offset.
    """

    position: tuple[int, int] | None = None
    sources: tuple[int, ...] = ()
    may_commit: bool = False


def may_promote(
    slot: int, former: int, voters: Collection[int], read_end: Callable[[int], LogEnd | None]
) -> bool:
    """Return whether `slot` has every commit that `former` has acknowledged, or still can.

    The order of the reads matters: a position is final only once its source is cut off.
    """

    def covers(end: LogEnd | None) -> bool:
        own = read_end(slot)
        return bool(end and end.position and own and own.position and end.position <= own.position)

    if slot == former:
        return True
    others = [voter for voter in voters if voter != slot]
    ends = map(read_end, others)
    if voters and all(end and former not in end.sources and covers(end) for end in ends):
        return True
    former_end = read_end(former)
    if former_end is None or former_end.may_commit:
        return False
    return covers(former_end) or bool(voters and all(covers(read_end(voter)) for voter in others))
