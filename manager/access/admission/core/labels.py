"""The entitlements of labels. A `skep.*` label that is not listed is only for administrators."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from manager.rollouts.notifications.core.labels import is_inactive_label
from skep.api.access.fields.references import is_reserved_label
from skep.api.access.rights import Requirement
from skep.api.labels.registry import find_label
from skep.api.labels.row import PREFIX, Access, LabelScope
from skep.api.types.access import Entitlement
from skep.api.types.stacks import NAMESPACE_LABEL

_PROJECT_LABEL: Final = "com.docker.compose.project"
_MAX_QUOTED_LENGTH: Final = 100


def list_label_requirements(labels: Mapping[str, str], scope: LabelScope) -> list[Requirement]:
    """Return the requirements of an object's labels, except those of privileges.

    These depend on their values (skep/api/access/privileges.py).
    """
    requirements = []
    for key in labels:
        if not key.startswith(PREFIX) and not is_reserved_label(key):
            continue
        label, field = find_label(key), f"the label {key[:_MAX_QUOTED_LENGTH]}"
        access = Access.ADMIN if label is None else label.access
        if access is Access.ADMIN or (
            access is not Access.USER and scope is not LabelScope.SERVICE
        ):
            requirements.append(Requirement(field, None))
        elif access is Access.REQUESTS and not is_inactive_label(labels, key):
            requirements.append(Requirement(field, Entitlement.DAEMON_REQUESTS))
    return requirements


def list_node_label_requirements(
    labels: Mapping[str, str], stack: str, field: str
) -> list[Requirement]:
    """Return the requirements of the labels that a task puts on its container or on a volume."""
    return [
        Requirement(f"{field} {key[:_MAX_QUOTED_LENGTH]}", None)
        for key, value in labels.items()
        if is_reserved_label(key) or (key in (NAMESPACE_LABEL, _PROJECT_LABEL) and value != stack)
    ]
