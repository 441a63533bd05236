"""Import the image verifier at its first use, since most clusters have no trust policy."""

from __future__ import annotations

import asyncio
import importlib
from pathlib import Path
from typing import TYPE_CHECKING

from skep.process.clock import Clock

if TYPE_CHECKING:
    from manager.trust.image_verifier import RegistryImageVerifier


class LazyImageVerifier:
    """Creates the verifier on demand. `config_file` has the registries' settings."""

    def __init__(self, config_file: Path, cache_dir: Path, clock: Clock) -> None:
        self._arguments = config_file, cache_dir, clock
        self._verifier: RegistryImageVerifier | None = None

    async def open(self) -> RegistryImageVerifier:
        """Return the verifier, with current settings. Errors: InvalidArgument for their file."""
        verifier = await self._load()
        await verifier.reload_settings()
        return verifier

    async def keep_ready(self) -> None:
        """Keep the process that verifies keyless signatures running, until cancelled."""
        await (await self._load()).keep_ready()

    async def close(self) -> None:
        """Close the verifier's connections, if it was created."""
        if self._verifier is not None:
            await self._verifier.close()

    async def _load(self) -> RegistryImageVerifier:
        if self._verifier is None:
            name = "manager.trust.image_verifier"
            module = await asyncio.to_thread(importlib.import_module, name)
            self._verifier = self._verifier or module.RegistryImageVerifier(*self._arguments)
        return self._verifier
