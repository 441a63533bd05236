"""Convert assignments and task statuses to and from protobuf messages."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from agent.executor.core.assignments import Assignment, AssignmentKey, AssignmentsMessage
from protos.call import wrap_value
from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.errors import Unsupported
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskStatus
from skep.api.wire_version import VERSION

_KINDS: dict[int, type[Assignment]] = {
    wire.ASSIGNMENT_KIND_TASK: AssignedTask,
    wire.ASSIGNMENT_KIND_SECRET: AssignedSecret,
    wire.ASSIGNMENT_KIND_CONFIG: AssignedConfig,
    wire.ASSIGNMENT_KIND_NETWORK: ClusterNetwork,
}


def statuses_to_wire(
    session_id: str, statuses: Mapping[str, TaskStatus]
) -> wire.UpdateTaskStatusRequest:
    """Encode task statuses, given by task id."""
    updates = [
        wire.TaskStatusUpdate(task_id=task_id, status=wrap_value(status))
        for task_id, status in statuses.items()
    ]
    return wire.UpdateTaskStatusRequest(session_id=session_id, updates=updates)


def assignments_from_wire(message: wire.AssignmentsMessage) -> AssignmentsMessage:
    """Decode an assignments message, skipping unknown kinds of object.

    Errors:  Unsupported if the managers use a newer version.
    """
    items = (
        _decode_assignment(_KINDS[assignment.key.kind], assignment.value)
        for assignment in message.set
        if assignment.key.kind in _KINDS
    )
    return AssignmentsMessage(
        items=(*items, *(_decode_msgpack(AssignedTask, task) for task in message.tasks)),
        removed=tuple(_key_from_wire(key) for key in message.removed if key.kind in _KINDS),
        is_complete=message.complete,
        more_follows=message.more_follows,
    )


def _key_from_wire(key: wire.AssignmentKey) -> AssignmentKey:
    return _KINDS[key.kind], key.id


def _decode_assignment(kind: type[Assignment], value: wire.ApiValue) -> Assignment:
    """Decode one assigned object. Errors: Unsupported for a newer or invalid encoding."""
    if value.version > VERSION:
        raise Unsupported(
            f"the managers send tasks in version {value.version}, but this node supports up to "
            f"{VERSION}: upgrade it"
        )
    return _decode_msgpack(kind, value.msgpack)


def _decode_msgpack(kind: type[Assignment], data: bytes) -> Assignment:
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except msgspec.MsgspecError as error:
        raise Unsupported(f"cannot decode an assignment: {error}") from error
