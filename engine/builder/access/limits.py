"""Check a restricted user's build: its node, its network, its entitlements and its exports."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from api.access.rights import Requirement, Rights
from api.errors import PermissionDenied
from engine.builder.access.core.requirements import (
    REMOTE_SOURCE,
    list_option_requirements,
    list_plan_requirements,
)
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import BuildPlan


class NodeGuard(Protocol):
    """The checks of a node that builds share with containers."""

    def check_node(self, stack: str, purpose: str) -> None:
        """Refuse a stack whose scope may not use this node. Errors: PermissionDenied."""

    async def select_network(self, stack: str, name: str) -> str:
        """Return the network that a stack gets for a name. Errors: PermissionDenied, NotFound."""


@dataclass(frozen=True, slots=True)
class BuildAccess:
    """The limits of one user's builds.

    `stacks` has one stack of each scope in which the user may build. A build names no stack, so it
    is admitted if one of these scopes allows all of it.
    """

    rights: Rights
    stacks: Sequence[str]
    guard: NodeGuard

    def check_options(self, options: BuildOptions) -> None:
        """Refuse a build before it reads anything. Errors: PermissionDenied."""
        self._choose_stack(list_option_requirements(options))

    def check_remote_source(self) -> None:
        """Refuse to download a context or a file. Errors: PermissionDenied."""
        self._choose_stack([REMOTE_SOURCE])

    def check_push(self) -> None:
        """Refuse to push the result. Errors: PermissionDenied."""
        if not any(self.rights.allows("export", "image", stack) for stack in self.stacks):
            self.rights.require("export", "image", self.stacks[0])

    async def admit(self, options: BuildOptions, plan: BuildPlan) -> BuildOptions:
        """Return the options with which a plan runs. Errors: PermissionDenied, NotFound."""
        stack = self._choose_stack(
            [*list_option_requirements(options), *list_plan_requirements(plan)]
        )
        if options.network in {"host", "none"}:
            return options
        network = await self.guard.select_network(stack, options.network)
        if options.network:
            return replace(options, network=network)
        return replace(options, default_network=network)

    def _choose_stack(self, requirements: Sequence[Requirement]) -> str:
        refusals = []
        for stack in self.stacks:
            try:
                self.guard.check_node(stack, "builds")
                self.rights.require_entitlements(stack, requirements)
            except PermissionDenied as refusal:
                refusals.append(refusal)
            else:
                return stack
        raise refusals[0]
