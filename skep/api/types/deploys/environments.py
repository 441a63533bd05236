"""Environments: the stacks that one compose file declares. Not in Docker's API.

A *preview* is an environment with a time to live. The managers remove it when it expires.
"""

from __future__ import annotations

from msgspec import UNSET, Struct, UnsetType, field


class StackEnvironment(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The environment that a stack runs.

    Name:  as the user gave it. It may be a branch's name, so escape it wherever it is written.
    TTL:   the nanoseconds from each deploy to the expiry; 0 if the stack does not expire.
    """

    Name: str
    TTL: int = 0

    @property
    def is_preview(self) -> bool:
        """Whether the stack expires."""
        return self.TTL > 0


class EnvironmentStatus(Struct, frozen=True, kw_only=True):
    """A stack's environment, and the addresses that it serves. Only a preview has `ExpiresAt`."""

    Name: str
    Addresses: list[str] = field(default_factory=list)
    ExpiresAt: str = ""
    IsBeingRemoved: bool | UnsetType = UNSET


class PreviewRemoval(Struct, frozen=True, kw_only=True):
    """The progress of a preview's removal, and what is left under its stack's name.

    Waiting:  what the removal waits for; "" if none is in progress.
    Objects:  the stack's volumes, networks, secrets and configs, such as `volume shop-pr-12_data`.
    Nodes:    the nodes that have yet to delete their data, because they were down.
    """

    Waiting: str = ""
    Objects: list[str] = field(default_factory=list)
    Nodes: list[str] = field(default_factory=list)
