"""The settings that the registry client reads."""

from __future__ import annotations

from typing import Protocol


class RegistrySettings(Protocol):
    """Settings with the names of daemon.json."""

    @property
    def insecure_registries(self) -> tuple[str, ...]:
        """The hosts and CIDR ranges that need no TLS."""

    @property
    def is_insecure_on_any_port(self) -> bool:
        """Whether an insecure host without a port matches every port."""

    @property
    def registry_mirrors(self) -> tuple[str, ...]:
        """The URLs of Docker Hub's mirrors."""

    @property
    def max_download_attempts(self) -> int:
        """The number of attempts for each download."""


class LiveRegistrySettings(Protocol):
    """The source of the settings. A reload replaces `current`, so read it at each use."""

    @property
    def current(self) -> RegistrySettings:
        """The current settings."""
