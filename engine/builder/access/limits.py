"""Authorize a restricted user's build: its node, networks, entitlements and exports."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from engine.access.containers import ContainerGuard
from engine.builder.access.core.requirements import (
    REMOTE_SOURCE,
    list_option_requirements,
    list_plan_requirements,
)
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import BuildPlan
from engine.containers.record import ContainerRecord
from skep.api.access.rights import Requirement
from skep.api.errors import PermissionDenied


@dataclass(frozen=True, slots=True)
class BuildAccess:
    """The access restrictions on one user's builds.

    A scope is a named group of stacks in the access policy. `stacks` holds one representative stack
    per scope in which the user may build. A build does not name a stack, so it is admitted if any
    single scope meets all of its requirements.
    """

    guard: ContainerGuard
    stacks: Sequence[str]

    def check_options(self, options: BuildOptions) -> None:
        """Authorize the options before the build reads any input. Errors: PermissionDenied."""
        self._find_permitted_stack(self._list_option_requirements(options))

    def check_remote_source(self) -> None:
        """Check that the user may download a remote context or file. Errors: PermissionDenied."""
        self._find_permitted_stack([REMOTE_SOURCE])

    def check_push(self) -> None:
        """Check that the user may push the result. Errors: PermissionDenied."""
        if not any(self.guard.rights.allows("export", "image", stack) for stack in self.stacks):
            self.guard.rights.require("export", "image", self.stacks[0])

    def admit(self, options: BuildOptions, plan: BuildPlan) -> BuildOptions:
        """Authorize a plan; return the options with `owner` set. Errors: PermissionDenied."""
        requirements = [*self._list_option_requirements(options), *list_plan_requirements(plan)]
        return replace(options, owner=self._find_permitted_stack(requirements))

    def confine(self, container: ContainerRecord) -> ContainerRecord:
        """Attach a step's container to its scope's networks. Errors: PermissionDenied."""
        container = self.guard.admission.adjust(container)
        self.guard.admission.check_networks(container)
        return container

    def _list_option_requirements(self, options: BuildOptions) -> list[Requirement]:
        default_ulimits = self.guard.env.settings.current.default_ulimits
        return list_option_requirements(options, default_ulimits.values())

    def _find_permitted_stack(self, requirements: Sequence[Requirement]) -> str:
        denials = []
        for stack in self.stacks:
            try:
                self.guard.check_node(stack, "builds")
                self.guard.rights.require_entitlements(stack, requirements)
            except PermissionDenied as denial:
                denials.append(denial)
            else:
                return stack
        raise denials[0]
