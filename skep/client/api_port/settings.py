"""Open, change or close the API's TLS port, and wait until the nodes have followed."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import Any, Final

from skep.api.errors import SkepError
from skep.api.labels.table.api_port import TLS, TLS_NAMES
from skep.api.reasons.errors import ErrorReason
from skep.api.types.auth.api_port import STATUS_PATH, ApiPortState, ApiPortStatus, NodeApiPort
from skep.api.types.nodes import Node
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.waiting import is_transient

DEFAULT_TIMEOUT_S: Final = 60.0

_POLL_S: Final = 0.2
_MAX_UPDATE_ATTEMPTS: Final = 5
_CHANGING: Final = (ApiPortState.PENDING, ApiPortState.CLOSING)


def open_tls_port(api: ApiClient, node_id: str, names: Iterable[str]) -> ApiPortStatus:
    """Open the port on the managers, add `names` to one node's certificate, and wait for it.

    `summary.describe_login` turns the result into instructions.
    Errors:  SkepError, with the reason of each node that does not serve.
    """
    path = api_path("nodes", node_id)
    known_names = TLS_NAMES.read(api.get(path, Node).Spec.Labels)
    set_labels(api, {TLS_NAMES.name: ",".join(dict.fromkeys([*known_names, *names]))}, path)
    set_labels(api, {TLS.name: "on"})
    status = wait_for_nodes(api, DEFAULT_TIMEOUT_S)
    if failures := list_failures(status):
        raise SkepError("\n".join(failures))
    return status


def fetch_status(api: ApiClient) -> ApiPortStatus:
    """Return the settings, and the state of each node's port."""
    return api.get(STATUS_PATH, ApiPortStatus)


def set_labels(api: ApiClient, labels: Mapping[str, str], path: str = "/swarm") -> None:
    """Add labels to the spec of the swarm, or of the node at `path`, unless it has them already."""
    for attempt in range(1, _MAX_UPDATE_ATTEMPTS + 1):
        stored = api.get(path, dict[str, Any])
        old = stored["Spec"].get("Labels") or {}
        changed = {key: value for key, value in labels.items() if old.get(key, "") != value}
        if not changed:
            return
        spec = {**stored["Spec"], "Labels": old | changed}
        try:
            api.call(
                "POST", f"{path}/update", query={"version": stored["Version"]["Index"]}, body=spec
            )
        except ErrorResponse as error:
            if ErrorReason.OUT_OF_SEQUENCE not in error.reasons or attempt == _MAX_UPDATE_ATTEMPTS:
                raise
        else:
            return


def wait_for_nodes(api: ApiClient, timeout_s: float) -> ApiPortStatus:
    """Return the status once no node is changing its port, or else after the time-out."""
    deadline_s = time.monotonic() + timeout_s
    while True:
        is_last_attempt = time.monotonic() >= deadline_s
        try:
            status = fetch_status(api)
        except SkepError as error:
            if is_last_attempt or not is_transient(error):
                raise
        else:
            if is_last_attempt or not list_changing_nodes(status):
                return status
        time.sleep(_POLL_S)


def list_changing_nodes(status: ApiPortStatus) -> list[NodeApiPort]:
    """Return the nodes that have yet to follow the settings."""
    return [node for node in status.Nodes if node.State in _CHANGING]


def list_failures(status: ApiPortStatus) -> list[str]:
    """Return the reasons why the ports are not as the settings demand."""
    failures = [
        *(f"{n.Hostname}: {n.Message}" for n in status.Nodes if n.State is ApiPortState.FAILED),
        *(f"{n.Hostname} has not applied the setting yet" for n in list_changing_nodes(status)),
        *status.Warnings,
    ]
    is_served = any(n.IsManager and n.State is ApiPortState.SERVING for n in status.Nodes)
    if status.IsEnabled and not is_served and not failures:
        return ["no manager serves the port with a certificate from the cluster"]
    return failures
