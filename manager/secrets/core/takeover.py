"""Keep a scope from obtaining an administrator's secret or config by taking its name first.

A scope may take any name that no other scope reserves. Its versions would otherwise pass their
owner on to the administrator's value, and a rotation would give that value to its services.
"""

from __future__ import annotations

from typing import Any

from manager.state.core.query import Rows, View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.queries.scopes import find_scope
from manager.state.queries.secret_names import get_kind_name, get_original_name
from manager.state.queries.secret_versions import list_older_versions
from skep.api.errors import Conflict
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.stacks import NAMESPACE_LABEL


def check_older_versions(tx: Transaction, spec: SecretSpec | ConfigSpec) -> None:
    """Refuse a free name whose older versions are in another scope. Errors: Conflict."""
    rows: Rows[Any] = tx.secrets if isinstance(spec, SecretSpec) else tx.configs
    if rows.find(name=spec.Name) is None:
        for version in list_older_versions(rows, spec.Name):
            _check_scope(tx, version, spec.Labels.get(NAMESPACE_LABEL, ""))


def check_relabelling(view: View, stored: Secret | Config, spec: SecretSpec | ConfigSpec) -> None:
    """Refuse a stack label that contradicts a stored owner, which it cannot change.

    Errors:  Conflict.
    """
    stack = spec.Labels.get(NAMESPACE_LABEL, "")
    if stored.owner and stack not in ("", stored.spec.Labels.get(NAMESPACE_LABEL)):
        _check_scope(view, stored, stack)


def _check_scope(state: View | Transaction, version: Secret | Config, stack: str) -> None:
    scope = find_scope(state, version)
    if scope is not None and stack not in scope.stacks:
        kind, owner = get_kind_name(version), get_owner(version)
        raise Conflict(
            f"{kind} {version.spec.Name} belongs to the stack {owner}, whose users could read a "
            f"new version of {get_original_name(version)}: remove it, choose another name, or "
            f"set the label {NAMESPACE_LABEL}={owner}"
        )
