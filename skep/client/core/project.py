"""The names by which a Compose project is found in a cluster."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from skep.api.types.deploys.stacks import StackStatus
from skep.client.core.environments import Environment


class ProjectOutline(Struct, frozen=True, kw_only=True):
    """The names in a project's compose files.

    file:               the first file, for messages; "" if only the stack's name is known.
    services:           the files' own services, without those of included files.
    optional_services:  the services that have a profile.
    """

    stack: str
    file: str = ""
    is_named_after_folder: bool = False
    services: frozenset[str] = frozenset()
    optional_services: frozenset[str] = frozenset()
    has_includes: bool = False
    environment: Environment | None = None

    def list_lookalikes(self, stacks: Iterable[StackStatus]) -> list[str]:
        """Return the stacks that have the project's services, and so may be deploys of it."""
        required = self.services - self.optional_services
        return [
            stack.Name
            for stack in stacks
            if required and {*list_short_names(stack)} - self.optional_services == required
        ]


def list_short_names(stack: StackStatus) -> list[str]:
    """Return the names of a stack's services without the stack's prefix."""
    return [service.Name.removeprefix(f"{stack.Name}_") for service in stack.Services]
