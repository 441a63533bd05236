"""An in-memory `FieldSource`."""

from __future__ import annotations

import asyncio
import math
from typing import Any

from manager.secrets.vault.reader import VaultReadResult
from skep.vault.errors import VaultError, VaultNotFound


class FakeVault:
    """Serves `values` by path, as they were when the request arrived, unless `error` is set."""

    def __init__(self) -> None:
        self.values: dict[str, dict[str, Any]] = {}
        self.error: VaultError | None = None
        self.delay_s = 0.01
        self.is_stored = True
        self.reread_s = math.inf
        self.reads: list[tuple[float, str, str]] = []

    async def read(self, stack: str, role: str, path: str, *, is_polling: bool) -> VaultReadResult:
        """Return the fields at a path, and record the time, the stack and the path."""
        self.reads.append((asyncio.get_running_loop().time(), stack, path))
        error, fields = self.error, self.values.get(path)
        await asyncio.sleep(self.delay_s)
        if error is not None or fields is None:
            raise error or VaultNotFound(f"Vault has no value at {path}")
        return VaultReadResult(fields, self.is_stored, self.reread_s)

    async def close(self) -> None:
        """Do nothing: there is no connection."""
