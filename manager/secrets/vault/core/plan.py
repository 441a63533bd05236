"""Plan the new versions of a group of synced secrets, from the fields that Vault has returned.

The secrets of a group share one Vault path, and change together or not at all.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from msgspec import Struct, field
from msgspec.structs import replace

from manager.secrets.core.validate import SECRET_LIMIT_BYTES, check_secret_spec
from manager.state.core.query import View
from manager.state.objects.secret import Secret
from manager.state.queries.compatibility import get_level
from manager.state.queries.secret_versions import find_rolled_back_version, get_number
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import VaultSource
from skep.vault.core.values import UnusableValue, render_value


class SyncMember(NamedTuple):
    """A secret's current version, and its settings."""

    secret: Secret
    source: VaultSource


class SyncPlan(Struct, frozen=True, kw_only=True):
    """The result of one read, by secret name. If `values` is set, the other fields are empty.

    values:     the data of the new versions.
    failures:   why a secret could not be updated to the value in Vault.
    rollbacks:  why a secret keeps the value that a user rolled back to.
    """

    values: dict[str, bytes] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)
    rollbacks: dict[str, str] = field(default_factory=dict)

    def __repr__(self) -> str:
        return f"SyncPlan(changed={[*self.values]}, failures={self.failures})"  # omits the data


def build_data(
    view: View, spec: SecretSpec, source: VaultSource, fields: Mapping[str, Any]
) -> bytes:
    """Return a synced secret's data. Errors: UnusableValue, which never quotes the data."""
    data = render_value(source.path, fields, source.field, source.template, get_level(view))
    if len(data) >= SECRET_LIMIT_BYTES:
        raise UnusableValue(
            f"the value at {source.path} in Vault has {len(data)} bytes: a secret must have less "
            f"than {SECRET_LIMIT_BYTES}"
        )
    if spec.Templating is not None and not hmac.compare_digest(data, spec.Data):
        check_secret_spec(replace(spec, Data=b"sample"))
        try:
            check_secret_spec(replace(spec, Data=data))
        except InvalidSpec:
            raise UnusableValue(
                f"the value at {source.path} in Vault is not a valid template for the driver golang"
            ) from None
    return data


def plan_sync(
    view: View, members: Sequence[SyncMember], fields: Mapping[str, Any], *, keeps_rollbacks: bool
) -> SyncPlan:
    """Return a group's new values, or only the failures if any of its values is unusable.

    keeps_rollbacks: plan no changes if every differing value is one that a user has rolled back.
    """
    values, failures, rollbacks = {}, {}, {}
    for secret, source in members:
        name = secret.spec.Name
        try:
            data = build_data(view, secret.spec, source, fields)
        except UnusableValue as error:
            failures[name] = error.message
            continue
        if hmac.compare_digest(data, secret.spec.Data):
            continue
        values[name] = data
        rolled_back = find_rolled_back_version(view.secrets, secret) if keeps_rollbacks else None
        if rolled_back is not None and hmac.compare_digest(data, rolled_back.spec.Data):
            number = get_number(view.secrets, rolled_back)
            rollbacks[name] = f"version {number} was rolled back, but Vault still has its value"
    if values and rollbacks.keys() == values.keys():
        return SyncPlan(failures=failures, rollbacks=rollbacks)
    if failures:
        reason = f"it switches together with secret {min(failures)}: {failures[min(failures)]}"
        return SyncPlan(failures=dict.fromkeys(values, reason) | failures)
    return SyncPlan(values=values)
