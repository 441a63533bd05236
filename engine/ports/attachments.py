"""Network attachments: addresses that the managers assign to standalone containers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from msgspec import Struct


class AssignedAddresses(Struct, frozen=True):
    """The addresses (without prefix length) that the managers assigned on one network."""

    network_id: str
    addresses: tuple[str, ...]


class Attachments(Protocol):
    """Requests addresses from the managers. The agent provides it when the node is in a swarm."""

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Reserve addresses on a network by id or name; return None if it does not exist.

        `addresses` are optional static addresses, at most one per IP version.

        Errors:  SkepError if the network is not attachable or full, or no manager responds.
        """
        ...

    def release_unused(self, container_id: str) -> None:
        """Request the release of the addresses that a container no longer uses."""

    async def wait_for_release(self, container_id: str | None) -> None:
        """Wait for a container's pending releases (all if None), unless no manager responds."""


class NoAttachments:
    """A no-op `Attachments` for nodes that are not in a swarm."""

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Return None."""
        del container_id, network, names, addresses
        return None

    def release_unused(self, container_id: str) -> None:
        """Do nothing."""

    async def wait_for_release(self, container_id: str | None) -> None:
        """Do nothing."""
