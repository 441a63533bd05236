"""Recognize a value that a rotation has replaced, also after its version has been removed.

A removed version leaves a digest with another version of its name. No route shows these digests:
only a reader of the cluster's state, who has the secrets anyway, could test guesses against them.
"""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from typing import Final

from manager.state.core.query import Rows
from manager.state.objects.secret import RemovedValue, Secret
from manager.state.queries.secret_versions import list_versions
from skep.api.types.contents import Cause

MAX_REMOVED_VALUES: Final = 50
"""The digests that a name keeps of the values of stack files, and as many of other values."""
_DIGEST_BYTES: Final = 16


def find_replaced_number(rows: Rows[Secret], current: Secret, data: bytes) -> int:
    """Return the number of the version before `current` that had this data, or 0.

    A value that came after the current one, and that a rollback has taken back, does not count:
    to deploy it again undoes no rotation.
    """
    versions = list_versions(rows, current.spec.Name)
    origins = {v.id: (v.meta.created_ns, v.records[0].number) for v in versions}
    matches = [origins[v.id] for v in versions if hmac.compare_digest(v.spec.Data, data)]
    matches += [
        (value.created_ns, value.number)
        for version in versions
        for value in version.removed_values
        if hmac.compare_digest(value.digest, _compute_digest(value.salt, data))
    ]
    return max(matches)[1] if matches and max(matches) < origins[current.id] else 0


def merge_removed_values(heir: Secret, removed: Secret) -> list[RemovedValue]:
    """Return the digests that `heir` keeps once another version of its name is removed."""
    values = [*heir.removed_values, *removed.removed_values]
    if removed.spec.Driver is None and removed.spec.Data:  # no file has the value of a driver
        record = removed.records[0]
        value = RemovedValue(
            number=record.number,
            created_ns=removed.meta.created_ns,
            salt=removed.id,
            digest=_compute_digest(removed.id, removed.spec.Data),
            is_rotated=record.cause is Cause.ROTATED,
        )
        values.append(value)
    # Frequent rotations must not displace the first value, which a stack's file may have for years.
    return [*_select_newest(values, is_rotated=False), *_select_newest(values, is_rotated=True)]


def _select_newest(values: Sequence[RemovedValue], *, is_rotated: bool) -> list[RemovedValue]:
    selected = [value for value in values if value.is_rotated is is_rotated]
    return sorted(selected, key=lambda value: value.number)[-MAX_REMOVED_VALUES:]


def _compute_digest(salt: str, data: bytes) -> bytes:
    return hmac.digest(salt.encode(), data, "sha256")[:_DIGEST_BYTES]
