"""Refuse the values of revoked versions, in secrets and in plain variables.

A revocation applies to one scope, so that a refusal never confirms a guess of another scope's
value. For the same reason, call these checks only once the user's right to `stack` is established.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence

from manager.orchestrator.core.kept_variables import map_variables
from manager.secrets.core.variables import join_variable_names, parse_or_empty
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.core.value_digests import compute_digest
from manager.state.objects.access import NO_SCOPE
from manager.state.objects.secret import Revocation
from manager.state.queries.data_owners import find_scope_at, get_scope_id
from skep.api.credential_values import list_credentials
from skep.api.errors import Conflict
from skep.api.types.services import ServiceSpec


def map_secret_values(data: bytes) -> dict[bytes, str]:
    """Map a secret's content, and each credential in it, to its variable's name or to ""."""
    if not data:
        return {}
    content = data.strip()
    line = "" if b"\n" in content else content.decode(errors="replace")
    return {content: ""} | _map_credentials([("", line), *parse_or_empty(data).items()])


def map_plain_values(spec: ServiceSpec) -> dict[bytes, str]:
    """Map each credential in a service's plain variables to its variable's name."""
    return _map_credentials(map_variables(spec).items())


def compute_digests(revocation_id: str, values: Collection[bytes]) -> list[bytes]:
    """Return the digests that a revocation stores."""
    return sorted(compute_digest(revocation_id, hashlib.sha256(v).digest()) for v in values)


def list_revocations(view: View | Transaction, stack: str) -> list[Revocation]:
    """Return the revocations that apply to a stack. They stay behind if it changes scopes."""
    scope_id = get_scope_id(view, stack)
    return [
        revocation
        for revocation in view.unfiltered.revocations
        if find_scope_at(view, revocation.owner, revocation.meta.created_ns) == scope_id
        or (scope_id == NO_SCOPE and revocation.owner == stack)
    ]


def reject_revoked_data(tx: Transaction, stack: str, data: bytes) -> None:
    """Reject a secret's content if it has a revoked value. Errors: Conflict."""
    if revocations := list_revocations(tx, stack):
        # Release 0.5.0 also revoked the other lines of a sealed file, and that cannot be undone.
        lines = {f"{n}={value}".strip().encode(): n for n, value in parse_or_empty(data).items()}
        _reject(revocations, lines | map_secret_values(data))


def has_revoked_data(tx: Transaction, stack: str, data: bytes) -> bool:
    """Return whether a secret's content has a revoked value."""
    try:
        reject_revoked_data(tx, stack, data)
    except Conflict:
        return True
    return False


def reject_revoked_variables(
    tx: Transaction, stack: str, spec: ServiceSpec, old: ServiceSpec | None = None
) -> None:
    """Reject a spec that adds a revoked value to a service's variables. Errors: Conflict."""
    if revocations := list_revocations(tx, stack):
        added = map_variables(spec).items() - map_variables(old).items()
        _reject(revocations, _map_credentials(sorted(added)))


def _map_credentials(variables: Collection[tuple[str, str]]) -> dict[bytes, str]:
    return {
        credential.strip().encode(): name
        for name, value in variables
        for credential in list_credentials(name, value)
    }


def _reject(revocations: Sequence[Revocation], values: dict[bytes, str]) -> None:
    # Hash a large value once, and not once for each revocation.
    hashes = {hashlib.sha256(value).digest(): name for value, name in values.items()}
    for revocation in revocations:
        digests = set(revocation.digests)
        if names := {n for h, n in hashes.items() if compute_digest(revocation.id, h) in digests}:
            subject = join_variable_names(sorted(names - {""})) or "the secret"
            raise Conflict(
                f"the value of {subject} was revoked with version {revocation.records[-1].number} "
                f"of secret {revocation.name}: use the present value, or a new one"
            )
