"""Select the request details for an audit record; `change.py` adds what the request changed.

Only the parameters and fields that are named here can reach the log, so none of them may hold a
secret. The request's headers are never read.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qs

import msgspec
from msgspec import Struct

from skep.api.access.operation import Operation
from skep.api.access.request import Detail, Exchange
from skep.api.ids import short_id
from skep.api.types.cluster.runs import OneOffRequest
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.deploys.sealed_secrets import ResealRequest, SealRequest
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackDeployRequest, StackRollbackRequest
from skep.api.types.exec import ExecCreateRequest
from skep.api.types.networks import NetworkConnectRequest, NetworkDisconnectRequest
from skep.api.types.nodes import NodeSpec
from skep.api.types.services import ServiceSpec

Details = dict[str, Detail]

_PROJECT_LABEL: Final = "com.docker.compose.project"
_DRY_RUNS: Final = frozenset(
    {
        "StackPlan",
        "StackBuildPlan",
        "StackRollbackPlan",
        "RevisionRollbackPlan",
        "SecretPlan",
        "SecretVariablePlan",
        "ConfigPlan",
    }
)
_SUMMARIZED_OPERATIONS: Final = frozenset(
    {
        *("ContainerPrune", "NetworkPrune", "VolumePrune", "StackDeploy", "StackRollback"),
        *("SecretRotate", "SecretRollback", "ConfigRotate", "ConfigRollback"),
        "SecretVariableRotate",
    }
)
"""The operations whose response reports a new revision, a new version, or removed objects."""
_LAST_SEGMENT_KEYS: Final = {"RolloutControl": "command", "RevisionRollback": "to"}
_NAME_PARAMETERS: Final = {
    "ContainerCreate": ("name",),
    "ImageCreate": ("fromImage", "repo"),
    "ImageCommit": ("repo",),
    "ImageGetAll": ("names",),
    "ImageBuild": ("t",),
    "StackBuild": ("t",),
}
# Of any other repeated parameter, the server takes the first value.
_LIST_PARAMETERS: Final = frozenset({"names", "t"})
_PARAMETERS: Final[Mapping[str, tuple[str, ...]]] = {
    "ContainerArchive": ("path",),
    "PutContainerArchive": ("path",),
    "ContainerPortForward": ("port",),
    "ContainerKill": ("signal",),
    "ContainerRename": ("name",),
    "ContainerDelete": ("force",),
    "ImageCreate": ("tag",),
    "ImagePush": ("tag",),
    "ImageTag": ("repo", "tag"),
    "ImageCommit": ("container", "tag"),
    "NodeDelete": ("force",),
    "ServiceUpdate": ("rollback",),
    "SwarmLeave": ("force",),
    "SwarmUpdate": ("rotateWorkerToken", "rotateManagerToken", "rotateManagerUnlockKey"),
}
_QUERY_TARGETS: Final[Mapping[str, Mapping[str, str]]] = {
    "StackSummaryList": {"ref": "/stacks/{}"},
    "ServiceSummaryList": {"ref": "/services/{}", "stack": "/stacks/{}"},
    "TaskSummaryList": {
        "ref": "/tasks/{}",
        "secret": "/secrets/{}/usage",
        "service": "/services/{}",
        "stack": "/stacks/{}",
    },
    "NodeSummaryList": {"ref": "/nodes/{}"},
    "SecretSummaryList": {"ref": "/secrets/{}"},
    "ImageCommit": {"container": "/containers/{}/json"},
}
"""For each operation, the query parameters that name an object, and the path that inspects it."""


class _ResponseSummary(Struct):
    """The response fields that report what the request changed."""

    Revision: int = 0
    Version: int = 0
    ContainersDeleted: list[str] | None = None
    NetworksDeleted: list[str] | None = None
    VolumesDeleted: list[str] | None = None


def extract_details(operation: Operation, exchange: Exchange) -> Details:
    """Extract the audit details from a request's path, parameters, decoded body and response."""
    details: Details = {**_pick_parameters(exchange, _PARAMETERS.get(operation.name, ()))}
    if key := _LAST_SEGMENT_KEYS.get(operation.name):
        details[key] = exchange.path.rpartition("/")[2]
    if operation.name in _DRY_RUNS:
        details["dry_run"] = True
    if operation.name in _SUMMARIZED_OPERATIONS:
        details |= _summarize_response(exchange.response)
    if details.get("rollback") == "previous":  # the server ignores the spec of a rollback
        return details
    return details | _describe_body(exchange.body)


def find_requested_name(operation: Operation, exchange: Exchange) -> str:
    """Return the object name in a request's query string or body; "" if there is none."""
    names = _pick_parameters(exchange, _NAME_PARAMETERS.get(operation.name, ())).values()
    return next(iter(names), "") or str(getattr(exchange.body, "Name", "") or "")


def find_queried_path(operation: Operation, exchange: Exchange) -> str:
    """Return the inspect path of the object named in the query string; "" if there is none."""
    paths = _QUERY_TARGETS.get(operation.name, {})
    refs = _pick_parameters(exchange, tuple(paths))
    return next((paths[name].format(ref) for name, ref in refs.items()), "")


def find_container_reference(operation: Operation, exchange: Exchange) -> str:
    """Return the container name or id in a commit, connect or disconnect request, or ""."""
    if isinstance(exchange.body, NetworkConnectRequest | NetworkDisconnectRequest):
        return exchange.body.Container
    return _pick_parameters(exchange, _PARAMETERS.get(operation.name, ())).get("container", "")


def find_labelled_stack(exchange: Exchange) -> str:
    """Return the stack name from the labels of the object being created; "" if there is none."""
    labels: Mapping[str, str] = getattr(exchange.body, "Labels", None) or {}
    return labels.get(NAMESPACE_LABEL) or labels.get(_PROJECT_LABEL, "")


def describe_exec(request: ExecCreateRequest) -> Details:
    """Return the details of an exec, omitting its environment variables."""
    return _drop_empty(
        {"command": request.Cmd or [], "as": request.User, "privileged": request.Privileged}
    )


def _pick_parameters(exchange: Exchange, names: tuple[str, ...]) -> dict[str, str]:
    if not names:
        return {}
    values = parse_qs(exchange.query.decode(errors="replace"), keep_blank_values=True)
    picked = {
        name: ",".join(filter(None, values[name])) if name in _LIST_PARAMETERS else values[name][0]
        for name in names
        if name in values
    }
    return {name: value for name, value in picked.items() if value}


def _summarize_response(response: bytes) -> Details:
    try:
        summary = msgspec.json.decode(response, type=_ResponseSummary)
    except msgspec.MsgspecError:  # the request failed
        return {}
    containers = [short_id(container_id) for container_id in summary.ContainersDeleted or ()]
    removed = containers or summary.NetworksDeleted or summary.VolumesDeleted or []
    return _drop_empty(
        {"revision": summary.Revision, "version": summary.Version, "removed": removed}
    )


def _describe_body(body: object) -> Details:
    details: Details = {}
    match body:
        case ServiceSpec():
            return _describe_service(body)
        case ContainerCreateRequest():
            is_privileged = bool(body.HostConfig and body.HostConfig.Privileged)
            details = {"image": body.Image, "privileged": is_privileged}
        case StackDeployRequest():
            images = dict.fromkeys(filter(None, map(_get_image, body.Spec.Services)))
            details = {"images": list(images), "prune": body.Prune}
            details["restore_secrets"] = bool(body.RestoreSecrets)
            details["accept"] = body.Accept
            details |= {"data_from": body.DataFrom, "promoted_from": body.PromotedFrom}
        case OneOffRequest():
            details = {"command": [*body.Entrypoint, *body.Cmd], "as": body.User, "slot": body.Slot}
        case StackRollbackRequest():
            details = {"to": body.Revision, "restore_secrets": bool(body.RestoreSecrets)}
            details["accept"] = body.Accept
        case SealRequest():
            details = {"secret": body.Name}
        case ResealRequest():
            details = {"secret": body.Secret.Name, "hand_over": body.HandOver}
        case NodeSpec():
            details = {"role": body.Role, "availability": body.Availability}
        case NetworkConnectRequest() | NetworkDisconnectRequest():
            details = {"container": body.Container}
    return _drop_empty(details)


def _describe_service(spec: ServiceSpec) -> Details:
    details = _drop_empty({"image": _get_image(spec)})
    if spec.Mode.Replicated is not None and spec.Mode.Replicated.Replicas is not None:
        details["replicas"] = spec.Mode.Replicated.Replicas
    return details


def _get_image(spec: ServiceSpec) -> str:
    container = spec.TaskTemplate.ContainerSpec
    return "" if container is None else container.Image


def _drop_empty(details: Details) -> Details:
    return {key: value for key, value in details.items() if value}
