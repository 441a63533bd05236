"""Decides when a member restarts PostgreSQL to lower a limit.

A standby cannot start with a lower limit than its primary, and every primary was a standby. So once
an update has replaced all members, the primary restarts in place, and then one standby at a time.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from skep.postgres_member.core.formation import SLOTS, MemberReport

LIMITS: Final = {
    "max_connections": "max_connections",
    "max_locks_per_transaction": "max_locks_per_xact",
    "max_prepared_transactions": "max_prepared_xacts",
    "max_wal_senders": "max_wal_senders",
    "max_worker_processes": "max_worker_processes",
}
"""The limits, each with its name in the output of pg_controldata."""


def select_limits(settings: Mapping[str, str]) -> dict[str, int]:
    """Return the limits among some settings."""
    return {name: int(settings[name]) for name in LIMITS if name in settings}


def parse_control_limits(text: str) -> dict[str, int]:
    """Return the primary's limits as far as a standby has replayed them, from pg_controldata."""
    values = dict(line.split(" setting:", 1) for line in text.splitlines() if " setting:" in line)
    return {name: int(values[key]) for name, key in LIMITS.items()}


def exceeds(limits: Mapping[str, int], wanted: Mapping[str, int]) -> bool:
    """Return whether any limit is higher than wanted."""
    return any(limits[name] > value for name, value in wanted.items())


def is_restart_due(own: MemberReport, peers: Sequence[MemberReport]) -> bool:
    """Return whether it is this member's turn. The group must be whole, and agree on the limits."""
    members = [own, *peers]
    is_whole = len(members) == len(SLOTS) and sum(member.is_primary for member in members) == 1
    if not is_whole or not all(
        (member.is_primary or member.is_synced) and member.limits == own.limits
        for member in members
    ):
        return False
    waiting = [member for member in members if member.exceeds_limits]
    return min(waiting, key=lambda m: (not m.is_primary, m.slot), default=None) is own
