"""The interface through which synced secrets are read from Vault, and the result of a read."""

from __future__ import annotations

import math
from typing import Any, Final, Protocol

from msgspec import Struct

from skep.vault.core.expiry import find_lifetime_s, find_rotation_delay_s, is_stored
from skep.vault.core.responses import VaultResponse
from skep.vault.core.values import read_fields

_REREAD_LIFETIME_FRACTION: Final = 0.6
_MIN_REREAD_S: Final = 1.0


class VaultReadResult(Struct, frozen=True):
    """The key-value pairs at a path in Vault.

    is_static:  the data is stored. Otherwise a secrets engine may generate it for each read.
    reread_s:   seconds until the fields must be read again, because they rotate or expire.
    """

    fields: dict[str, Any]
    is_static: bool = True
    reread_s: float = math.inf

    def __repr__(self) -> str:
        return f"VaultReadResult(reread_s={self.reread_s})"  # omits the data


class FieldSource(Protocol):
    """Reads a path in Vault with the identity of a stack."""

    async def read(self, stack: str, role: str, path: str, *, is_polling: bool) -> VaultReadResult:
        """Return the fields at a path. An empty role means the swarm default.

        is_polling: a background read, for which a denial need not trigger an immediate re-login.
        Errors:  a subclass of VaultError; InvalidSpec if the swarm's Vault settings are invalid.
        """
        ...


def to_read_result(response: VaultResponse, epoch_s: float) -> VaultReadResult:
    """Convert a Vault response that has no lease."""
    reread_s = find_rotation_delay_s(response, epoch_s)
    if reread_s is None and (lifetime_s := find_lifetime_s(response, (), epoch_s) or 0) > 0:
        reread_s = max(lifetime_s * _REREAD_LIFETIME_FRACTION, _MIN_REREAD_S)
    return VaultReadResult(read_fields(response), is_stored(response), reread_s or math.inf)
