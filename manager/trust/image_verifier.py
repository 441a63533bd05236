"""Fetch image signatures from registries, and verify them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from manager.trust.admission import SignedImage
from skep.api.references import Reference
from skep.api.types.distribution.trust import Signer
from skep.process.clock import Clock
from skep.registry.client import HttpRegistry
from skep.registry.config_file import RegistryConfig, read_registry_config
from skep.registry.credentials import parse_credentials
from skep.signatures.repository import RegistryRepository
from skep.signatures.verifier import Verifier


class RegistryImageVerifier:
    """Implements `ImageVerifier`. `current` holds the registry settings from `config_file`."""

    def __init__(self, config_file: Path, cache_dir: Path, clock: Clock) -> None:
        self._config_file = config_file
        self.current = RegistryConfig()
        self._registry = HttpRegistry(self)
        self._verifier = Verifier(clock, cache_dir)

    @property
    def mirrors(self) -> Sequence[str]:
        """The URLs of Docker Hub's mirrors."""
        return self.current.registry_mirrors

    async def open(self) -> Self:
        """Reload the registry settings, and return the verifier. Errors: InvalidArgument."""
        self.current = await asyncio.to_thread(read_registry_config, self._config_file)
        return self

    async def verify(self, image: Reference, auth: str, signers: Sequence[Signer]) -> SignedImage:
        """Resolve a tag, and verify that one of the signers has signed its digest."""
        credentials = parse_credentials(auth)
        digest = image.digest or (await self._registry.manifest(image, credentials)).digest
        repository = RegistryRepository(self._registry, image, credentials)
        verified = await self._verifier.verify_image(repository, digest, signers)
        return SignedImage(digest, verified.signer, verified.identity, verified.expires_ns)

    async def keep_ready(self) -> None:
        """Keep the process that verifies keyless signatures running, until cancelled."""
        await self._verifier.keep_ready()

    async def close(self) -> None:
        """Close the connections to registries."""
        await self._registry.close()
