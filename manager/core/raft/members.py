"""Cluster configurations (voters and learners) and conf changes, as in etcd's `confchange`.

A joint configuration has two sets of voters, `voters` (incoming) and `outgoing`, and needs a
majority of both. A simple change alters at most one voter, so that the old and new majorities
always overlap (raft §6, and the author's thesis §4).
"""

from __future__ import annotations

import msgspec

from manager.core.raft.errors import ChangeRefused
from manager.core.raft.messages import (
    NONE,
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfState,
)

_EMPTY: frozenset[int] = frozenset()


class Configuration(msgspec.Struct, frozen=True):
    """The cluster's members. `learners_next` become learners when the joint configuration ends."""

    voters: frozenset[int] = _EMPTY
    outgoing: frozenset[int] = _EMPTY
    learners: frozenset[int] = _EMPTY
    learners_next: frozenset[int] = _EMPTY
    auto_leave: bool = False

    def is_joint(self) -> bool:
        """Return whether decisions need two majorities."""
        return bool(self.outgoing)

    def all_voters(self) -> frozenset[int]:
        """Return the voters of both sets."""
        return self.voters | self.outgoing

    def all_members(self) -> frozenset[int]:
        """Return all voters and learners."""
        return self.voters | self.outgoing | self.learners

    def conf_state(self) -> ConfState:
        """Return the configuration as a ConfState."""
        return ConfState(
            voters=tuple(sorted(self.voters)),
            voters_outgoing=tuple(sorted(self.outgoing)),
            learners=tuple(sorted(self.learners)),
            learners_next=tuple(sorted(self.learners_next)),
            auto_leave=self.auto_leave,
        )


def all_members(conf: ConfState) -> tuple[int, ...]:
    """Return all voters and learners of a ConfState."""
    return conf.voters + conf.voters_outgoing + conf.learners


def from_conf_state(conf: ConfState) -> Configuration:
    """Convert a ConfState to a configuration. Errors: ChangeRefused if it is inconsistent."""
    return _validate(
        Configuration(
            voters=frozenset(conf.voters),
            outgoing=frozenset(conf.voters_outgoing),
            learners=frozenset(conf.learners),
            learners_next=frozenset(conf.learners_next),
            auto_leave=conf.auto_leave,
        )
    )


def apply_change(members: Configuration, conf_change: ConfChange) -> Configuration:
    """Return the configuration after a change. Errors: ChangeRefused."""
    if conf_change.is_leave():
        return leave_joint(members)
    if conf_change.is_joint():
        return enter_joint(members, conf_change.changes, auto_leave=conf_change.is_auto_leave())
    return apply_simple_change(members, conf_change.changes)


def apply_simple_change(
    members: Configuration, changes: tuple[ConfChangeSingle, ...]
) -> Configuration:
    """Apply changes that add or remove at most one voter. Errors: ChangeRefused."""
    if members.is_joint():
        raise ChangeRefused("can't apply simple config change in joint config")
    changed = _validate(_apply(members, changes))
    if len(members.voters ^ changed.voters) > 1:
        raise ChangeRefused("more than one voter changed without entering joint config")
    return changed


def enter_joint(
    members: Configuration, changes: tuple[ConfChangeSingle, ...], *, auto_leave: bool
) -> Configuration:
    """Return the joint configuration whose incoming voters have these changes applied.

    Errors:  ChangeRefused.
    """
    if members.is_joint():
        raise ChangeRefused("config is already joint")
    if not members.voters:
        raise ChangeRefused("can't make a zero-voter config joint")
    joint = msgspec.structs.replace(members, outgoing=members.voters)
    return _validate(msgspec.structs.replace(_apply(joint, changes), auto_leave=auto_leave))


def leave_joint(members: Configuration) -> Configuration:
    """Leave a joint configuration by dropping the outgoing voters. Errors: ChangeRefused."""
    if not members.is_joint():
        raise ChangeRefused("can't leave a non-joint config")
    return _validate(
        Configuration(voters=members.voters, learners=members.learners | members.learners_next)
    )


def _apply(members: Configuration, changes: tuple[ConfChangeSingle, ...]) -> Configuration:
    for change in changes:
        if change.id == NONE:
            continue
        match change.kind:
            case ConfChangeKind.ADD_VOTER:
                members = msgspec.structs.replace(
                    _without(members, change.id), voters=members.voters | {change.id}
                )
            case ConfChangeKind.ADD_LEARNER:
                members = _with_learner(members, change.id)
            case ConfChangeKind.REMOVE:
                members = _without(members, change.id)
            case ConfChangeKind.UPDATE:
                pass
    if not members.voters:
        raise ChangeRefused("removed all voters")
    return members


def _with_learner(members: Configuration, id_: int) -> Configuration:
    if id_ in members.learners:
        return members
    rest = _without(members, id_)
    if id_ in members.outgoing:
        # The member still votes in the outgoing set, and becomes a learner when that set ends.
        return msgspec.structs.replace(rest, learners_next=rest.learners_next | {id_})
    return msgspec.structs.replace(rest, learners=rest.learners | {id_})


def _without(members: Configuration, id_: int) -> Configuration:
    """Return the configuration without a member, which may still vote in the outgoing set."""
    return msgspec.structs.replace(
        members,
        voters=members.voters - {id_},
        learners=members.learners - {id_},
        learners_next=members.learners_next - {id_},
    )


def _validate(members: Configuration) -> Configuration:
    if members.learners & members.all_voters():
        raise ChangeRefused("learners and voters must be disjoint")
    if not members.learners_next <= members.outgoing:
        raise ChangeRefused("learners_next must be a subset of the outgoing voters")
    if not members.is_joint() and members.auto_leave:
        raise ChangeRefused("auto_leave must be false when not joint")
    return members
