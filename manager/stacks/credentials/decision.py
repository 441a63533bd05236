"""Decide between a credential's present value and an earlier one that a change would bring back.

Secrets, env files and plain variables all ask here. Their files only gather the evidence, and carry
out the decision.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from manager.stacks.core.remarks import Remark
from manager.stacks.rules import StackRules
from skep.api.types.deploys.hazards import HazardKind


class Evidence(Enum):
    """What is known about the present value."""

    VALID = auto()
    """It has replaced the earlier value for good, which may be revoked or leaked by now."""
    SUSPECT = auto()
    """It has failed, belongs to the change that is undone, or is only a setting."""
    UNKNOWN = auto()
    """Only the user knows which value works."""


class Decision(Enum):
    """What happens to a credential."""

    KEEP = auto()
    RESTORE = auto()
    ASK = auto()
    """A blocking hazard stops the command. An automatic rollback cannot ask, and restores."""
    REFUSE = auto()


_BY_EVIDENCE: Final = {
    Evidence.VALID: Decision.KEEP,
    Evidence.SUSPECT: Decision.RESTORE,
    Evidence.UNKNOWN: Decision.ASK,
}


def decide(evidence: Evidence, restores_secrets: bool | None, *, can_keep: bool = True) -> Decision:
    """Return the user's choice, or else the decision that the evidence supports.

    restores_secrets:  true for --restore-secrets, and false for --keep-secrets.
    can_keep:          false if the earlier value is part of a file that cannot be left out.
    """
    if restores_secrets is None:
        decision = _BY_EVIDENCE[evidence]
    else:
        decision = Decision.RESTORE if restores_secrets else Decision.KEEP
    return Decision.REFUSE if decision is Decision.KEEP and not can_keep else decision


def describe_guess(rules: StackRules, subject: str, message: str, remedy: str) -> Remark:
    """Return a remark on a credential that a server may have stored. Nothing has shown that."""
    if rules.warns_only_of_facts:
        return Remark.note("credential", subject, message, remedy)
    return Remark.hazard(HazardKind.CREDENTIAL, subject, message, remedy)
