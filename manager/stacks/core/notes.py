"""The message and the commit of a revision."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.stacks.core.rollbacks import ROLLBACK_SUMMARY
from manager.state.core.transaction import Transaction
from manager.state.queries.stacks import list_revisions
from manager.upgrades.core.features import REVISION_NOTES, FeatureUnavailable
from skep.api.errors import InvalidArgument
from skep.api.types.stacks import (
    MAX_COMMIT_LENGTH,
    MAX_MESSAGE_LENGTH,
    StackDefaults,
    StackDeployRequest,
    StackDeployResponse,
    StackRollbackRequest,
)

_NOT_RECORDED: Final = "there is no new revision, so the message is not recorded"


def check_notes(message: str, *commits: str) -> None:
    """Reject a long message, and a commit that is not one short word. Errors: InvalidArgument."""
    if len(message) > MAX_MESSAGE_LENGTH:
        raise InvalidArgument(
            f"the message has {len(message)} characters: the limit is {MAX_MESSAGE_LENGTH}"
        )
    if any(len(c) > MAX_COMMIT_LENGTH or " " in c or not c.isprintable() for c in commits):
        raise InvalidArgument(
            f"invalid commit: use one word of at most {MAX_COMMIT_LENGTH} printable characters"
        )


def record_notes(
    tx: Transaction,
    stack: str,
    response: StackDeployResponse,
    request: StackDeployRequest | StackRollbackRequest,
) -> StackDeployResponse:
    """Store the notes of the revision that a request has started. Errors: FeatureUnavailable."""
    message = request.Message
    commit = request.Commit if isinstance(request, StackDeployRequest) else ""
    if (message or commit) and tx.schema < REVISION_NOTES.schema:
        raise FeatureUnavailable(REVISION_NOTES)
    if response.IsUnchanged or response.IsAborted:
        warnings = [_NOT_RECORDED] if message else []
        return replace(response, Warnings=[*response.Warnings, *warnings])
    *earlier, revision = list_revisions(tx, stack)
    if isinstance(request, StackRollbackRequest):
        target = revision.summary.removeprefix(ROLLBACK_SUMMARY)
        commit = next((r.commit for r in earlier if str(r.number) == target), "")
    elif not commit and revision.defaults is not StackDefaults.V0_3:
        # A commit adds columns to the history, which the scripts of an older stack do not expect.
        commit = request.CheckoutCommit
    tx.stack_revisions.update(replace(revision, message=message, commit=commit))
    return response
