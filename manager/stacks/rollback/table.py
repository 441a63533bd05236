"""What each kind of rollback keeps. The manual's table is generated from this one."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from msgspec import Struct


class RollbackCause(Enum):
    """Why a stack goes back. The values are the manual's words."""

    UNFINISHED_DEPLOY = "a deploy fails, or `skep rollback` aborts it"
    WATCH_PERIOD = "a release fails in its watch period"
    COMMAND = "`skep rollback` after a deploy"


class KeptCredentials(Enum):
    """Which secrets and credentials in variables stay. A later rotation stays in any case."""

    PROVEN = auto()
    """Those with which a job has reached a database; all with --keep-secrets."""
    ALL = auto()
    UNLESS_FAILED = auto()
    """All but those whose rotation has failed; none with --restore-secrets."""


class RollbackPolicy(Struct, frozen=True, kw_only=True):
    """What stays as it is. All else goes back, except data: no rollback runs or undoes a job.

    keeps_counts, keeps_labels:  as far as another command has changed them since the deploy.
    keeps_guards:  a password, a list of allowed addresses or a maintenance page of either release.
    """

    keeps_counts: bool
    keeps_labels: bool
    keeps_guards: bool
    credentials: KeptCredentials


POLICIES: Final = {
    RollbackCause.UNFINISHED_DEPLOY: RollbackPolicy(
        keeps_counts=False,
        keeps_labels=False,
        keeps_guards=True,
        credentials=KeptCredentials.PROVEN,
    ),
    RollbackCause.WATCH_PERIOD: RollbackPolicy(
        keeps_counts=True, keeps_labels=True, keeps_guards=True, credentials=KeptCredentials.ALL
    ),
    RollbackCause.COMMAND: RollbackPolicy(
        keeps_counts=False,
        keeps_labels=False,
        keeps_guards=False,
        credentials=KeptCredentials.UNLESS_FAILED,
    ),
}
