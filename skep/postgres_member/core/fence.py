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

    def is_cut_off(end: LogEnd | None) -> bool:
        return end is not None and former not in end.sources

    def covers_cut_off_voters() -> bool:
        """No voter can confirm another commit of the former primary, even if that still runs."""
        return bool(voters) and all(
            is_cut_off(end) and covers(end) for end in map(read_end, others)
        )

    def covers_voters() -> bool:
        """Each acknowledged commit has reached a voter."""
        return bool(voters) and all(map(covers, map(read_end, others)))

    others = [voter for voter in voters if voter != slot]
    if slot == former or covers_cut_off_voters():
        return True
    former_end = read_end(former)
    has_former_stopped = former_end is not None and not former_end.may_commit
    return has_former_stopped and (covers(former_end) or covers_voters())
