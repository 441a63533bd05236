"""Assign, preserve and store object owners, and check the names of new objects."""

from __future__ import annotations

from typing import Final, TypeVar

from msgspec.structs import replace

from manager.access.admission.core.review import Review
from manager.state.core.table_types import Table
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from skep.api.access.fields.references import check_name_unlisted
from skep.api.access.operation import Resource
from skep.api.access.ownership import choose_owner
from skep.api.errors import PermissionDenied
from skep.api.types.deploys.stacks import NAMESPACE_LABEL

Owned = Service | Network | Secret | Config
T = TypeVar("T", bound=Owned)

_SHORT_ID_LENGTH: Final = 12


def choose_new_owner(review: Review, kind: Resource, new: Owned) -> str:
    """Return the owner of a new object, after checking that the user may use its name.

    Errors:  PermissionDenied.
    """
    rights, name = review.rights, new.spec.Name
    stack = choose_owner(rights, kind, name, new.spec.Labels.get(NAMESPACE_LABEL, ""))
    if kind in ("network", "secret", "config"):
        check_name_unlisted(rights.scopes, kind, name)
    _check_not_id(review, kind, name)
    _check_prefix_unused(review, kind, name)
    return stack


def _check_not_id(review: Review, kind: Resource, name: str) -> None:
    """Reject a name that is, or ends with, the id of another object.

    Such a name would shadow the id, or block a rotation, which renames old versions to `NAME.ID`.
    """
    suffix = name.rpartition(".")[2].lower()
    tables = (review.tx.tasks, *(rows for _, rows in review.list_owned_tables()))
    if len(suffix) >= _SHORT_ID_LENGTH and any(rows.find_by_prefix(suffix) for rows in tables):
        raise PermissionDenied(
            f"{suffix} is the id of another object: give the {kind} another name"
        )


def _check_prefix_unused(review: Review, kind: Resource, name: str) -> None:
    rights = review.rights
    # A label such as `skep.http.certificate=tls` resolves to STACK_tls first, so creating that name
    # could hijack another stack's reference. Only stacks in a scope reserve their name prefix, so
    # the prefixes of all other stacks are protected here.
    reserved_length = len(rights.scopes.find_reserving_stack(name))
    prefixes = (name[:end] for end in range(reserved_length + 1, len(name)) if name[end] == "_")
    for other in prefixes:
        is_in_use = review.tx.services.count(label=f"{NAMESPACE_LABEL}={other}")
        if is_in_use and not rights.allows("create", kind, other):
            raise PermissionDenied(
                f"the {kind} name {name} is reserved for the stack {other}, which is in no scope"
            )


def check_owner_unchanged(kind: Resource, old: Owned, new: Owned) -> None:
    """Reject a change that moves an object to another stack. Errors: PermissionDenied."""
    owner, label = get_owner(old), new.spec.Labels.get(NAMESPACE_LABEL, "")
    is_relabelled = label and label not in (owner, old.spec.Labels.get(NAMESPACE_LABEL))
    if is_relabelled or get_owner(new) != owner:
        raise PermissionDenied(
            f"only an administrator may move the {kind} {new.spec.Name} to another stack: "
            f"keep its label {NAMESPACE_LABEL}"
        )


def store_owner(review: Review, table: Table[T], owned: T, stack: str) -> None:
    """Store an object's owner, so that later label changes do not affect ownership."""
    if owned.owner != stack:
        review.tx.rows(table).update(replace(owned, owner=stack))
