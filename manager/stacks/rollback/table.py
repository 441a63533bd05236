"""What each kind of rollback keeps. The manual's table is generated from this one."""

from __future__ import annotations

from enum import Enum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.stacks.rules import StackRules


class RollbackCause(Enum):
    """Why a stack goes back. The values are the manual's words."""

    UNFINISHED_DEPLOY = "a deploy fails, or `skep rollback` aborts it"
    WATCH_PERIOD = "a release fails in its watch period"
    COMMAND = "`skep rollback` after a deploy"


class KeptCredentials(Enum):
    """What happens to the secrets and the credentials in variables that a release has changed."""

    PROVEN = "go back, unless a job has reached a database with them or you add `--keep-secrets`"
    ALL = "stay"
    UNLESS_FAILED = "stay, unless their rotation has failed or you add `--restore-secrets`"


class RollbackPolicy(Struct, frozen=True, kw_only=True):
    """What stays as it is. All else goes back, except data: no rollback runs or undoes a job.

    A database's major version stays with every cause: see versions.py.
    keeps_counts, keeps_labels:  as far as another command has changed them since the deploy.
    keeps_guards:  a password, a list of allowed addresses or a maintenance page of either release.
    """

    keeps_counts: bool
    keeps_labels: bool
    keeps_guards: bool
    credentials: KeptCredentials


POLICIES: Final = {
    RollbackCause.UNFINISHED_DEPLOY: RollbackPolicy(
        keeps_counts=True,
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


def get_rollback_policy(cause: RollbackCause, rules: StackRules) -> RollbackPolicy:
    """Return a cause's row, as a stack's defaults have it."""
    is_older = cause is RollbackCause.UNFINISHED_DEPLOY and not rules.keeps_later_counts
    policy = POLICIES[cause]
    return replace(policy, keeps_counts=False) if is_older else policy
