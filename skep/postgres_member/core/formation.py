"""Decides how a member starts, from its own volumes and the reports of the other two.

    etcd state, and no plain server has had the data    -> RESUME
    no etcd state, and a group runs                     -> JOIN
    all three answer, none has etcd state:
        this member alone has data                      -> SEED
        none has data, and this is slot 1               -> SEED
    anything else                                       -> WAIT

A missing report never counts as an empty member.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

SLOTS: Final = (1, 2, 3)
_MANUAL: Final = "see reference/postgres-members.md in Skep's manual"


@dataclass(frozen=True)
class MemberReport:
    """A member's answer to the others. Releases exchange it, so each new field needs a default.

    group:    the id of the group whose etcd state the member has.
    is_plain: a server outside the group has run on the data, which may have unique rows.
    is_stale: the data is of an earlier generation, and slot 1 has its successor.
    limits:   the limits that its task declares; its server still `exceeds_limits` until a restart.
    """

    slot: int
    major: str = ""
    generation: int = 0
    group: str = ""
    has_data: bool = False
    is_plain: bool = False
    is_stale: bool = False
    is_running: bool = False
    is_primary: bool = False
    is_synced: bool = False
    is_disk_writable: bool = True
    position: int = 0
    timeline: int = 0
    limits: dict[str, int] = field(default_factory=dict, hash=False)
    exceeds_limits: bool = False


class StartAction(Enum):
    """The ways in which a member starts."""

    RESUME = "resume"
    JOIN = "join"
    SEED = "seed"
    WAIT = "wait"


def decide_start(own: MemberReport, peers: Sequence[MemberReport]) -> tuple[StartAction, str]:
    """Return the action, and the reason for a wait."""
    if conflict := _find_conflict(own, peers):
        return StartAction.WAIT, conflict
    if own.group and not own.is_plain:
        return StartAction.RESUME, ""
    if not any(peer.group for peer in peers):
        reason = _explain_unformed(own, peers)
        return StartAction.WAIT if reason else StartAction.SEED, reason
    # Data is replaced only while a primary can supply the new copy.
    if any(peer.is_primary if own.has_data else peer.is_running for peer in peers):
        return StartAction.JOIN, ""
    return StartAction.WAIT, "the group does not run yet; it needs two members with their volumes"


def _find_conflict(own: MemberReport, peers: Sequence[MemberReport]) -> str:
    is_group_running = any(peer.is_running and peer.group == own.group for peer in peers)
    for peer in peers:
        if own.is_plain and peer.group and peer.generation == own.generation:
            return _describe_plain(own)
        if is_group_running and not own.is_plain:
            continue
        if peer.generation != own.generation:
            return f"member {peer.slot} is of another generation of the service"
        if own.group and peer.is_plain:
            return _describe_plain(peer)
        if own.group and peer.group not in ("", own.group):
            return f"the volumes of member {peer.slot} belong to another group; {_MANUAL}"
        if peer.major != own.major and not own.has_data:
            return (
                f"member {peer.slot} runs PostgreSQL {peer.major}, but this image has {own.major}"
            )
    return ""


def _describe_plain(member: MemberReport) -> str:
    return (
        f"a single server has run on the data of member {member.slot}, so it and the group may "
        f"each have rows that the other lacks. Choose the data to keep; {_MANUAL}"
    )


def _explain_unformed(own: MemberReport, peers: Sequence[MemberReport]) -> str:
    """Return why this member may not found the group; "" if it may."""
    members = [own, *peers]
    if missing := set(SLOTS) - {member.slot for member in members}:
        return f"a new group needs all members, and member {min(missing)} does not answer"
    seeds = sorted(member.slot for member in members if member.has_data and not member.is_stale)
    if len(seeds) > 1:
        return (
            f"members {seeds[0]} and {seeds[1]} both have data. Choose the data to keep; {_MANUAL}"
        )
    if not seeds and any(member.has_data for member in members):
        return f"member 1 has no data, and the others have only outdated data; {_MANUAL}"
    seed = seeds[0] if seeds else 1
    return "" if seed == own.slot else f"member {seed} is founding the group"
