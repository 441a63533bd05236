"""Cluster configurations (voters and learners) and conf changes, as in etcd's `confchange`.

A joint configuration has two sets of voters, `voters` (incoming) and `outgoing`, and needs a
majority of both. A simple change alters at most one voter, so that the old and new majorities
always overlap (raft §6, and the author's thesis §4).
"""

from __future__ import annotations

import msgspec

from manager.raft.core.errors import ChangeRefused
from manager.raft.core.messages import NONE, ConfChange, ConfChangeKind, ConfChangeSingle, ConfState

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


def apply_change(config: Configuration, conf_change: ConfChange) -> Configuration:
    """Return the configuration after a change. Errors: ChangeRefused."""
    if conf_change.is_leave():
        return leave_joint(config)
    if conf_change.is_joint():
        return enter_joint(config, conf_change.changes, auto_leave=conf_change.is_auto_leave())
    return apply_simple_change(config, conf_change.changes)


def apply_simple_change(
    config: Configuration, changes: tuple[ConfChangeSingle, ...]
) -> Configuration:
    """Apply changes that add or remove at most one voter. Errors: ChangeRefused."""
    if config.is_joint():
        raise ChangeRefused("can't apply simple config change in joint config")
    new_config = _validate(_apply(config, changes))
    if len(config.voters ^ new_config.voters) > 1:
        raise ChangeRefused("more than one voter changed without entering joint config")
    return new_config


def enter_joint(
    config: Configuration, changes: tuple[ConfChangeSingle, ...], *, auto_leave: bool
) -> Configuration:
    """Return the joint configuration whose incoming voters have these changes applied.

    Errors:  ChangeRefused.
    """
    if config.is_joint():
        raise ChangeRefused("config is already joint")
    if not config.voters:
        raise ChangeRefused("can't make a zero-voter config joint")
    joint = msgspec.structs.replace(config, outgoing=config.voters)
    return _validate(msgspec.structs.replace(_apply(joint, changes), auto_leave=auto_leave))


def leave_joint(config: Configuration) -> Configuration:
    """Leave a joint configuration by dropping the outgoing voters. Errors: ChangeRefused."""
    if not config.is_joint():
        raise ChangeRefused("can't leave a non-joint config")
    return _validate(
        Configuration(voters=config.voters, learners=config.learners | config.learners_next)
    )


def _apply(config: Configuration, changes: tuple[ConfChangeSingle, ...]) -> Configuration:
    for change in changes:
        if change.id == NONE:
            continue
        match change.kind:
            case ConfChangeKind.ADD_VOTER:
                config = msgspec.structs.replace(
                    _without_member(config, change.id), voters=config.voters | {change.id}
                )
            case ConfChangeKind.ADD_LEARNER:
                config = _with_learner(config, change.id)
            case ConfChangeKind.REMOVE:
                config = _without_member(config, change.id)
            case ConfChangeKind.UPDATE:
                pass
    if not config.voters:
        raise ChangeRefused("removed all voters")
    return config


def _with_learner(config: Configuration, id_: int) -> Configuration:
    if id_ in config.learners:
        return config
    without_member = _without_member(config, id_)
    if id_ in config.outgoing:
        # The member still votes in the outgoing set, and becomes a learner when that set ends.
        return msgspec.structs.replace(
            without_member, learners_next=without_member.learners_next | {id_}
        )
    return msgspec.structs.replace(without_member, learners=without_member.learners | {id_})


def _without_member(config: Configuration, id_: int) -> Configuration:
    """Return the configuration without a member, which may still vote in the outgoing set."""
    return msgspec.structs.replace(
        config,
        voters=config.voters - {id_},
        learners=config.learners - {id_},
        learners_next=config.learners_next - {id_},
    )


def _validate(config: Configuration) -> Configuration:
    if config.learners & config.all_voters():
        raise ChangeRefused("learners and voters must be disjoint")
    if not config.learners_next <= config.outgoing:
        raise ChangeRefused("learners_next must be a subset of the outgoing voters")
    if not config.is_joint() and config.auto_leave:
        raise ChangeRefused("auto_leave must be false when not joint")
    return config
