"""Check the name and labels of a restricted user's new object, and choose its owning stack."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from engine.core.owners import COMPOSE_PROJECT_LABEL, STACK_LABELS, find_labelled_stack
from skep.api.access.fields.references import ListedKind, get_listed_names, is_reserved_label
from skep.api.access.operation import Action, Resource
from skep.api.access.ownership import choose_owner
from skep.api.access.rights import AdminRequired, MissingRight, Rights
from skep.api.errors import PermissionDenied

_SHORT_OR_FULL_ID: Final = re.compile(r"[0-9a-f]{12,64}")


def choose_new_owner(rights: Rights, kind: Resource, name: str, labels: Mapping[str, str]) -> str:
    """Return the stack of a new object. Errors: PermissionDenied."""
    project = labels.get(COMPOSE_PROJECT_LABEL)
    if project and not rights.allows("create", kind, project):
        where = f"in the stack {project}: name the Compose project after one of your stacks (-p)"
        raise MissingRight(rights.user, "create", kind, where)
    stack = choose_owner(rights, kind, name, find_labelled_stack(labels))
    reject_foreign_labels(rights, labels, stack)
    return stack


def reject_foreign_labels(rights: Rights, labels: Mapping[str, str], stack: str) -> None:
    """Refuse labels that only Skep may set, or that name another stack. Errors: AdminRequired."""
    for key, value in labels.items():
        if is_foreign_label(key, value, stack):
            raise AdminRequired(rights.user, f"the label {key}={value}")


def is_foreign_label(key: str, value: str, stack: str) -> bool:
    """Return whether a label would pass off an object as Skep's, or as another stack's."""
    return is_reserved_label(key) or (key in STACK_LABELS and value not in {"", stack})


def check_not_an_id(kind: Resource, name: str) -> None:
    """Reject a name that could shadow another object's id. Errors: PermissionDenied."""
    if _SHORT_OR_FULL_ID.fullmatch(name):
        raise PermissionDenied(f"the {kind} name {name} looks like an id: choose another name")


def is_visible(rights: Rights, verb: Action, kind: ListedKind, name: str, owner: str) -> bool:
    """Return whether one of the user's scopes owns an object, or lists it as a shared resource."""
    return rights.allows(verb, kind, owner) or any(
        (verb, kind) in permissions.rights
        and name in get_listed_names(rights.scopes.by_name[scope], kind)
        for scope, permissions in rights.by_scope.items()
    )
