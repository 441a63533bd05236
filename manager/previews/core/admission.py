"""Decide whether a deploy may give a stack its environment."""

from __future__ import annotations

import re
from typing import Final

from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.previews import find_preview, list_uncleaned_nodes
from manager.state.queries.stacks import find_latest, list_services
from manager.upgrades.core.features import ENVIRONMENTS, FeatureUnavailable
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.deploys.environments import StackEnvironment
from skep.process.times import DAY_NS, SECOND_NS

_MAX_NAME_LENGTH: Final = 1024
_MAX_TTL_DAYS: Final = 365
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def check_environment(tx: Transaction, stack: str, wanted: StackEnvironment | None) -> None:
    """Reject an invalid environment, and one that the stack cannot run.

    Errors:  InvalidArgument, FeatureUnavailable, Conflict.
    """
    if wanted is not None:
        _validate(wanted)
        if tx.schema < ENVIRONMENTS.schema:
            raise FeatureUnavailable(ENVIRONMENTS)
    check_not_ending(tx, stack)
    if conflict := _explain_conflict(tx, stack, wanted):
        raise Conflict(f"stack {stack} {conflict}")
    is_new = find_latest(tx, stack) is None
    if is_new and not (wanted and wanted.is_preview) and (nodes := list_uncleaned_nodes(tx, stack)):
        raise Conflict(
            f"stack {stack} was a preview, whose data may still be on "
            f"{join_names([node.display_name for node in nodes])}: start or remove that node first"
        )


def check_not_ending(state: View | Transaction, stack: str) -> None:
    """Reject a change of a preview whose removal has begun. Errors: Conflict."""
    if (preview := find_preview(state, stack)) and preview.is_ending:
        raise Conflict(
            f"the preview {stack} is being removed: wait for that with `skep stack rm {stack}`, "
            "and then deploy it again"
        )


def _validate(environment: StackEnvironment) -> None:
    name = environment.Name
    if not (name.strip() and not _CONTROL.search(name) and len(name) <= _MAX_NAME_LENGTH):
        raise InvalidArgument(
            f"invalid name of an environment: use 1 to {_MAX_NAME_LENGTH} printable characters"
        )
    if environment.TTL and not SECOND_NS <= environment.TTL <= _MAX_TTL_DAYS * DAY_NS:
        raise InvalidArgument(f"the time to live must be between 1 second and {_MAX_TTL_DAYS} days")


def _explain_conflict(tx: Transaction, stack: str, wanted: StackEnvironment | None) -> str:
    latest = find_latest(tx, stack)
    stored = None if latest is None else latest.environment
    if stored is not None and wanted is None:
        return (
            f"runs the environment {stored.Name!r}, and this deploy names none: deploy it with "
            "--env, from a file that declares its environments, and with Skep 0.5.0 or later"
        )
    if wanted is None:
        return ""
    if stored is not None and stored.Name != wanted.Name:
        return f"runs the environment {stored.Name!r}: give {wanted.Name!r} another stack"
    if stored is not None and stored.is_preview:
        return "" if wanted.is_preview else "is a preview, and stays one: add --ttl, or remove it"
    if wanted.is_preview and (latest is not None or list_services(tx, stack)):
        return (
            "is permanent, and never becomes a preview, whose expiry deletes data: deploy it "
            "without a time to live, or give the preview another name"
        )
    return ""
