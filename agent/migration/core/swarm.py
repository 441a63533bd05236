"""The file format of `--save-swarm`, and the requests that recreate its objects on a new swarm."""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from agent.migration.core.inventory import Json

_NODE_ID_CONSTRAINT = re.compile(r"(\s*node\.id\s*[=!]=\s*)(\w+)\s*", re.IGNORECASE)
_NETWORK_KEYS = ("Name", "Driver", "Internal", "Attachable", "EnableIPv6", "Labels", "IPAM")


class SavedSwarm(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A swarm's objects, as returned by the Engine API.

    secret_data:     maps the name of each readable secret to its base64 content.
    completed_jobs:  the names of jobs that have a completed task.
    """

    services: list[dict[str, Any]]
    networks: list[dict[str, Any]] = []
    configs: list[dict[str, Any]] = []
    secrets: list[dict[str, Any]] = []
    nodes: list[dict[str, Any]] = []
    secret_data: dict[str, str] = {}
    completed_jobs: list[str] = []

    @property
    def unreadable_secrets(self) -> list[str]:
        """The names of the secrets whose data is missing, excluding secrets with a driver."""
        specs = (secret["Spec"] for secret in self.secrets)
        return sorted(
            spec["Name"]
            for spec in specs
            if spec["Name"] not in self.secret_data and not spec.get("Driver")
        )


class MissingObject(LookupError):
    """A service refers to an object that does not exist in the new swarm."""


def get_network_attachments(spec: Json) -> Sequence[dict[str, Any]]:
    """Return a service's network attachments, from the current or the deprecated field."""
    return spec["TaskTemplate"].get("Networks") or spec.get("Networks") or []


def list_completed_jobs(services: Sequence[Json], tasks: Sequence[Json]) -> list[str]:
    """Return the names of the jobs that have a completed task."""
    service_ids = {task["ServiceID"] for task in tasks if task["Status"]["State"] == "complete"}
    return sorted(
        service["Spec"]["Name"]
        for service in services
        if service["ID"] in service_ids
        and {"ReplicatedJob", "GlobalJob"} & service["Spec"]["Mode"].keys()
    )


def get_hostname(node: Json) -> str:
    """Return a node's hostname, which is used to match nodes between the old and the new swarm."""
    return str((node.get("Description") or {}).get("Hostname", ""))


def has_node_settings(node: Json) -> bool:
    """Return whether an operator has labelled, paused or drained a node."""
    return bool(node["Spec"].get("Labels")) or node["Spec"].get("Availability") != "active"


def build_node_spec(old_node: Json, new_node: Json) -> dict[str, Any]:
    """Return a new node's spec with the labels and availability of the old one."""
    labels = {**(old_node["Spec"].get("Labels") or {}), **(new_node["Spec"].get("Labels") or {})}
    return {**new_node["Spec"], "Labels": labels, "Availability": old_node["Spec"]["Availability"]}


def build_overlay_request(network: Json) -> dict[str, Any]:
    """Return the request that creates a swarm's network with its subnets, but new VXLAN ids."""
    options = {k: v for k, v in (network.get("Options") or {}).items() if "vxlanid" not in k}
    request = {key: network[key] for key in _NETWORK_KEYS if network.get(key)}
    if (network.get("ConfigFrom") or {}).get("Network"):
        request["ConfigFrom"] = network["ConfigFrom"]
        request.pop("IPAM", None)
    return {**request, "Options": options, "Scope": "swarm"}


def build_service_spec(
    spec: Json, saved: SavedSwarm, ids: Mapping[str, Mapping[str, str]]
) -> dict[str, Any]:
    """Return a spec that refers to the new swarm's objects, and is otherwise unchanged.

    `ids[kind][name]` is an object's id in the new swarm. The kinds are `network`, `secret`,
    `config` and `node`.
    Errors:  MissingObject.
    """

    def get_new_id(kind: str, name: str) -> str:
        if name not in ids[kind]:
            raise MissingObject(f"the swarm has no {kind} {name}")
        return ids[kind][name]

    new_spec = copy.deepcopy(dict(spec))
    task = new_spec["TaskTemplate"]
    container = task.get("ContainerSpec") or {}
    networks = {network["Id"]: network["Name"] for network in saved.networks}
    for attachment in (*(task.get("Networks") or ()), *(new_spec.get("Networks") or ())):
        attachment["Target"] = get_new_id("network", networks.get(attachment["Target"], ""))
    for kind in ("Secret", "Config"):
        for reference in container.get(f"{kind}s") or ():
            reference[f"{kind}ID"] = get_new_id(kind.lower(), reference[f"{kind}Name"])
    hostnames = {node["ID"]: get_hostname(node) for node in saved.nodes}
    constraints = (task.get("Placement") or {}).get("Constraints") or []
    for index, constraint in enumerate(constraints):
        if (match := _NODE_ID_CONSTRAINT.fullmatch(constraint)) and match[2] in hostnames:
            constraints[index] = match[1] + get_new_id("node", hostnames[match[2]])
    return new_spec


def flatten_settings(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the values of a spec that are set, with paths such as `Mounts.Source`."""
    if isinstance(value, dict):
        for key, child in value.items():
            yield from flatten_settings(child, f"{path}.{key}" if path else key)
    elif isinstance(value, list):
        for child in value:
            yield from flatten_settings(child, path)
    elif value:
        yield path, value


def find_lost_settings(sent: Json, stored: Json) -> list[str]:
    """Return the settings of a request that the stored spec lacks, each as `path=value`."""
    stored_settings = set(flatten_settings(stored))
    # The manager moves the deprecated `Networks` field into the task template.
    sent = {key: value for key, value in sent.items() if key != "Networks"}
    return [
        f"{path}={value}"
        for path, value in flatten_settings(sent)
        if (path, value) not in stored_settings
    ]
