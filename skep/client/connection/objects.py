"""Look up the cluster's objects for commands that list them, or wait for them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus
from typing import TypeVar

from skep.api.types.nodes import Node, NodeState
from skep.api.types.tasks import Task, TaskState
from skep.client.connection.api_client import ApiClient, ErrorResponse

T = TypeVar("T")


def list_objects(
    api: ApiClient, path: str, object_type: type[T], filters: Mapping[str, Sequence[str]]
) -> list[T]:
    """Return the objects of a list route that match the filters. Errors: SkepError."""
    return api.get(path, list[object_type], query={"filters": filters})  # type: ignore[valid-type] # msgspec takes types at run time


def fetch_if_allowed(api: ApiClient, path: str, response_type: type[T]) -> T | None:
    """Fetch optional details; return None if they are missing, or the user may not read them."""
    try:
        return api.get(path, response_type)
    except ErrorResponse as error:
        if error.http_status not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
            raise
        return None


def has_container(task: Task) -> bool:
    """Return whether a node has taken a task, and has not reported its end."""
    return TaskState.ASSIGNED < task.Status.State <= TaskState.RUNNING


def find_down_nodes(api: ApiClient, tasks: Iterable[Task]) -> dict[str, str]:
    """Return the names, by id, of the tasks' nodes that are down and cannot report a task's end."""
    node_ids = {task.NodeID for task in tasks}
    nodes = fetch_if_allowed(api, "/nodes", list[Node]) if node_ids else None
    return {
        node.ID: node.Description.Hostname or node.ID
        for node in nodes or ()
        if node.ID in node_ids and node.Status.State == NodeState.DOWN
    }
