"""Find the synced secrets whose value is different at each read."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from manager.reporting.finding import FindingSubject
from manager.secrets.vault.core.groups import is_current_synced, parse_member
from manager.state.core.query import View
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import list_versions
from skep.api.labels.table.vault import VAULT_MODE, VAULT_PATH
from skep.api.types.contents import Cause
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level

_UNSTABLE_VERSIONS: Final = 4


def list_synced_secrets(view: View) -> list[Secret]:
    """Return the current versions of the synced secrets."""
    return [
        secret for secret in view.secrets.by(label=VAULT_PATH.name) if is_current_synced(secret)
    ]


def check_unstable_secrets(view: View, now_ns: int) -> Iterator[Finding]:
    """Warn of each synced secret that gets a new version, and so a rollout, at every read."""
    for secret in list_synced_secrets(view):
        if _changes_at_each_read(view, secret, now_ns):
            name = secret.spec.Name
            message = (
                "got a new version at each of its last reads; if Vault makes a value for each "
                f"read, use the label {VAULT_MODE}=leased"
            )
            command = f"skep secret history {shlex.quote(name)}"
            yield FindingSubject("secret", name).report(Level.WARNING, "unstable", message, command)


def _changes_at_each_read(view: View, secret: Secret, now_ns: int) -> bool:
    """Return whether the last versions have followed each other at the secret's interval."""
    if not secret.records or secret.records[-1].cause is not Cause.SYNCED:
        return False
    versions = list_versions(view.secrets, secret.spec.Name)[-_UNSTABLE_VERSIONS:]
    records = [version.records[-1] for version in versions]
    if len(records) < _UNSTABLE_VERSIONS or any(r.cause is not Cause.SYNCED for r in records):
        return False
    times_ns = [record.created_ns for record in records]
    limit_ns = parse_member(secret)[1].interval_s * 1.5e9
    return all(later - earlier < limit_ns for earlier, later in pairwise([*times_ns, now_ns]))
