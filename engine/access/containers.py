"""Authorize a restricted user's container and exec requests.

The access check has already verified the user's permission for the operation on the container in
the URL path, and has replaced the container's name with its id. A scope is a set of stacks that
the access policy isolates.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from engine.access.admission import UserAdmission
from engine.access.core.fields import EXEC_RULES, UPDATE_RULES
from engine.access.entitlements import list_required_entitlements
from engine.access.names import check_not_an_id, choose_new_owner
from engine.access.references import check_held_references
from engine.containers.confinement import check_endpoint, drop_compose_alias, fetch_network
from engine.containers.env import ContainersEnv
from engine.containers.exec_instance import get_instance
from engine.containers.record import ContainerRecord
from skep.api.access.fields.rules import apply_rules
from skep.api.access.ownership import check_name
from skep.api.access.rights import AdminRequired, MissingEntitlement, Rights
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import Entitlement, Quota
from skep.api.types.containers import ContainerCreateRequest, ContainerUpdateRequest
from skep.api.types.exec import ExecCreateRequest
from skep.api.types.networks import (
    EndpointSettings,
    NetworkConnectRequest,
    NetworkDisconnectRequest,
)

# Allowed `ps` arguments. Others could reveal environment variables or other containers' processes.
_PLAIN_PS_ARGUMENTS: Final = frozenset({"", "-ef", "-eLf", "ax", "aux", "-aux", "auxf", "auxww"})


@dataclass(frozen=True, slots=True)
class ContainerGuard:
    """Authorizes one user's container requests. Each method raises PermissionDenied to deny one."""

    env: ContainersEnv
    rights: Rights

    @property
    def admission(self) -> UserAdmission:
        """The admission check for a new container's final record."""
        return UserAdmission(self.env, self.rights)

    def choose_owner(self, request: ContainerCreateRequest, name: str) -> str:
        """Return a new container's stack, after checking that the stack may use this node."""
        name = name.removeprefix("/")
        stack = choose_new_owner(self.rights, "container", name, request.Labels or {})
        check_not_an_id("container", name)
        self._check_node_and_quota(stack, "a standalone container")
        return stack

    def check_node(self, stack: str, kinds: str) -> None:
        """Reject a workload if the stack's scope excludes this node.

        `kinds` is the plural noun for the workload in the error message, such as "builds".
        """
        scope = self.rights.get_scope(stack)
        if scope is not None and not self.env.scopes.may_run(scope.Name):
            raise PermissionDenied(
                f"the keys 'nodes' and 'managers' of the scope {scope.Name} allow no {kinds} on "
                "this node: connect to a node that `skep scope ls` allows; "
                "`skep login --worker HOST` writes a context for it"
            )

    def check_entry(self, container_id: str) -> None:
        """Require all entitlements of a container, and its scope's right to all that it holds."""
        record = self.env.store.get(container_id)
        requirements = list_required_entitlements(
            self.env, record, self.rights.get_scope(record.stack)
        )
        self.rights.require_entitlements(record.stack, requirements)
        check_held_references(self.env, self.rights.scopes, record)

    def check_start(self, container_id: str) -> None:
        """Authorize starting or restarting a container."""
        self.check_entry(container_id)
        record = self.env.store.get(container_id)
        if not record.state.is_running:
            self._check_node_and_quota(record.stack, "the start of a container")

    def check_update(self, container_id: str, request: ContainerUpdateRequest) -> None:
        """Check an update of resource limits, which quotas do not account for."""
        self.check_entry(container_id)
        stack = self.env.store.get(container_id).stack
        self.rights.require_entitlements(stack, apply_rules(request, UPDATE_RULES))
        self._check_quota(stack, "the update of a container")

    def check_rename(self, container_id: str, name: str) -> None:
        """Check a new name, which is also the container's name in DNS."""
        record = replace(self.env.store.get(container_id), name=name.removeprefix("/"))
        if record.is_task:  # the agent finds a task's container by its name
            raise AdminRequired(self.rights.user, "renaming a task's container")
        check_name(self.rights, "container", record.name, record.stack)
        check_not_an_id("container", record.name)
        for ref, settings in record.requested_endpoints.items():
            if network := self.env.networks.store.find(ref):
                check_endpoint(self.rights.scopes, record, network, settings)

    def check_exec(self, container_id: str, request: ExecCreateRequest) -> None:
        """Authorize the creation of an exec instance."""
        self.check_entry(container_id)
        stack = self.env.store.get(container_id).stack
        self.rights.require_entitlements(stack, apply_rules(request, EXEC_RULES))

    def check_exec_start(self, exec_id: str) -> None:
        """Authorize an exec instance again on start, since another user may have created it."""
        instance = get_instance(self.env, exec_id)
        self.check_exec(instance.container_id, instance.request)

    def resolve_commit(self, ref: str) -> str:
        """Check a commit, which copies files and environment variables; return the container id."""
        record = self.env.store.resolve(ref)
        self.rights.require("export", "container", record.stack, ref)
        self.rights.require("reveal", "container", record.stack, ref)
        self.check_entry(record.id)
        return record.id

    def check_ps_arguments(self, arguments: str) -> None:
        """Check the arguments of `docker top`, which are passed to `ps` on the host."""
        if arguments not in _PLAIN_PS_ARGUMENTS:
            raise AdminRequired(self.rights.user, f"the ps arguments {arguments!r}")

    async def resolve_connect(
        self, ref: str, request: NetworkConnectRequest
    ) -> tuple[str, NetworkConnectRequest]:
        """Authorize a network connect request; return the network id and the resolved request."""
        container = self._resolve_for_update(request.Container)
        self.check_entry(container.id)
        network = await fetch_network(self.env, container, ref)
        settings = request.EndpointConfig or EndpointSettings()
        if scope := self.rights.get_scope(container.stack):
            settings = drop_compose_alias(self.env, container, scope, network.id, settings)
        self.admission.check_network(self.env.store.get(container.id), network, settings)
        return network.id, replace(request, Container=container.id, EndpointConfig=settings)

    def resolve_disconnect(self, request: NetworkDisconnectRequest) -> NetworkDisconnectRequest:
        """Authorize a network disconnect request; return it with the container's id resolved."""
        return replace(request, Container=self._resolve_for_update(request.Container).id)

    def _resolve_for_update(self, ref: str) -> ContainerRecord:
        record = self.env.store.resolve(ref)
        self.rights.require("update", "container", record.stack, ref)
        return record

    def _check_node_and_quota(self, stack: str, purpose: str) -> None:
        self.check_node(stack, "containers")
        self._check_quota(stack, purpose)

    def _check_quota(self, stack: str, purpose: str) -> None:
        """Require `no-limits` in a scope with a quota, since quotas count only service tasks."""
        scope = self.rights.get_scope(stack)
        if scope is None or scope.Quota in (None, Quota()):
            return
        if not self.rights.is_entitled(Entitlement.NO_LIMITS, stack):
            raise MissingEntitlement(
                self.rights.user,
                Entitlement.NO_LIMITS,
                f"{purpose} in a scope with a quota",
                f"the quota of {scope.Name} counts only the tasks of services. Use a service or a "
                "job (`docker service create`, `docker service update`), or ask an administrator "
                "for a second scope without a quota",
            )
