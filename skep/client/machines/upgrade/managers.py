"""The cluster's API during an upgrade: through any manager that answers, since each restarts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

from msgspec import Struct

from skep.api.errors import SkepError
from skep.api.labels.replication import has_role_probe
from skep.api.reasons.errors import ErrorReason
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.nodes import Node
from skep.api.types.services import Service, UpdateState
from skep.api.types.tasks import Task, TaskState
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.machines.locate import set_destination
from skep.client.machines.upgrade.core.claim import Spec
from skep.client.machines.upgrade.core.cluster import Cluster, RaftStatus
from skep.client.machines.upgrade.core.groups import GroupTasks
from skep.client.waiting import is_transient

T = TypeVar("T")

_MAX_UPDATE_ATTEMPTS = 10


class _HasState(Struct, frozen=True):
    State: str = ""


class _Stack(Struct, frozen=True):
    Name: str
    Revision: _HasState | None = None


class Managers:
    """Calls the first API that answers. Errors: that of the last one."""

    def __init__(self, apis: Sequence[ApiClient]) -> None:
        self._apis = list(apis)

    def call(self, request: Callable[[ApiClient], T]) -> T:
        """Return the result of a request that may be repeated."""
        for _ in self._apis[1:]:
            try:
                return request(self._apis[0])
            except SkepError as error:
                if not is_transient(error):
                    raise
            self._apis.append(self._apis.pop(0))
        return request(self._apis[0])

    def fetch_cluster(self) -> Cluster:
        """Return the nodes, the managers and the changes in progress."""
        return self.call(_fetch_cluster)

    def fetch_spec(self) -> Spec:
        """Return the swarm's spec as it is sent, so that no field of another release gets lost."""
        spec: Spec = self.call(lambda api: api.get("/swarm", dict[str, Any]))["Spec"]
        return spec

    def update_spec(self, change: Callable[[Spec], Spec]) -> None:
        """Apply a change to the swarm's spec atomically. It may be called several times."""
        for _ in range(_MAX_UPDATE_ATTEMPTS):
            try:
                return self.call(lambda api: _update_spec(api, change))
            except ErrorResponse as error:
                if ErrorReason.OUT_OF_SEQUENCE not in error.reasons:
                    raise
        return self.call(lambda api: _update_spec(api, change))

    def fetch_services(self) -> list[Service]:
        """Return all services."""
        return self.call(lambda api: api.get("/services", list[Service]))

    def fetch_tasks(self, node_id: str) -> list[Task]:
        """Return the tasks of a node."""
        query = {"filters": {"node": [node_id]}}
        return self.call(lambda api: api.get("/tasks", list[Task], query=query))

    def fetch_unlock_key(self) -> str:
        """Return the key that unlocks a manager; "" without autolock."""
        response = self.call(lambda api: api.get("/swarm/unlockkey", dict[str, Any]))
        return response.get("UnlockKey") or ""

    def set_destination(self, node_id: str, destination: str) -> None:
        """Set the label with a node's ssh destination."""
        self.call(lambda api: set_destination(api, node_id, destination))


def _update_spec(api: ApiClient, change: Callable[[Spec], Spec]) -> None:
    swarm = api.get("/swarm", dict[str, Any])
    spec = change(swarm["Spec"])
    api.call("POST", "/swarm/update", query={"version": swarm["Version"]["Index"]}, body=spec)


def _fetch_cluster(api: ApiClient) -> Cluster:
    nodes = api.get("/nodes", list[Node])
    raft, services = api.get("/cluster/status", RaftStatus), api.get("/services", list[Service])
    groups = [_fetch_group(api, s) for s in services if has_role_probe(s.Spec.Labels)]
    return Cluster(nodes, raft, [*_list_changes(api, services)], groups)


def _fetch_group(api: ApiClient, service: Service) -> GroupTasks:
    tasks = api.get("/tasks", list[Task], query={"filters": {"service": [service.ID]}})
    return GroupTasks(service, [t for t in tasks if t.Slot and t.DesiredState <= TaskState.RUNNING])


def _list_changes(api: ApiClient, services: list[Service]) -> Iterator[str]:
    """Yield the updates and deploys that are replacing tasks. One that waits at a gate is not."""
    for service in services:
        state = service.UpdateStatus.State if service.UpdateStatus else ""
        if state in (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED):
            rollout = _get_optional(api, api_path("services", service.ID, "rollout"), _HasState)
            if rollout is None or rollout.State != "paused":
                yield f"the service {service.Spec.Name} is being updated"
    for stack in _get_optional(api, "/stacks", list[_Stack]) or ():
        state = stack.Revision.State if stack.Revision else ""
        if state in (DeployState.DEPLOYING, DeployState.ROLLING_BACK):
            yield f"the stack {stack.Name} is being deployed"


def _get_optional(api: ApiClient, path: str, response_type: type[T]) -> T | None:
    """Return a response; None if the object, or this release's route for it, does not exist."""
    try:
        return api.get(path, response_type)
    except ErrorResponse as error:
        if is_transient(error):
            raise
        return None
