"""Encode task assignments as protobuf messages, and decode the task statuses that nodes report."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from manager.dispatcher.core.assign import AssignmentChange
from protos.skep.v1.dispatcher_pb2 import ApiValue, AssignmentKind, AssignmentsMessage
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskStatus
from skep.api.wire_version import VERSION, required_version

# A soft limit: a message may exceed it by its last item, which is at most 1.5 MB.
_MESSAGE_LIMIT_BYTES = 1_000_000
# Far more than a task status needs, and far below the size limit of a store transaction.
_STATUS_LIMIT_BYTES = 256 << 10
_ENCODER = msgspec.msgpack.Encoder()
_STATUS_DECODER = msgspec.msgpack.Decoder(TaskStatus)

_KINDS = {
    AssignedTask: AssignmentKind.ASSIGNMENT_KIND_TASK,
    AssignedSecret: AssignmentKind.ASSIGNMENT_KIND_SECRET,
    AssignedConfig: AssignmentKind.ASSIGNMENT_KIND_CONFIG,
    ClusterNetwork: AssignmentKind.ASSIGNMENT_KIND_NETWORK,
}


def change_to_wire(
    node_version: int, update: tuple[AssignmentChange, bool]
) -> Iterator[AssignmentsMessage]:
    """Encode (change, is_complete) as one or more messages of about `_MESSAGE_LIMIT_BYTES` each.

    node_version:  the version in the node's request; 0 before release 0.3.0.
    """
    change, is_complete = update
    message, size_bytes = AssignmentsMessage(complete=is_complete), 0
    for item in change.items:
        if size_bytes > _MESSAGE_LIMIT_BYTES:
            message.more_follows = True
            yield message
            message, size_bytes = AssignmentsMessage(complete=is_complete), 0
        data = _ENCODER.encode(item)
        size_bytes += len(data)
        if node_version >= VERSION and type(item) is AssignedTask:
            message.tasks.append(data)
            continue
        assignment = message.set.add()
        assignment.key.kind = _KINDS[type(item)]
        assignment.key.id = item.ID
        assignment.value.version = required_version(item)
        assignment.value.msgpack = data
    for kind, object_id in change.removed:
        message.removed.add(kind=_KINDS[kind], id=object_id)
    yield message


def status_from_wire(value: ApiValue) -> TaskStatus:
    """Return a reported status. Errors: InvalidArgument; Unsupported for a newer version."""
    if len(value.msgpack) > _STATUS_LIMIT_BYTES:
        raise InvalidArgument(
            f"invalid status of a task: {len(value.msgpack)} bytes, {_STATUS_LIMIT_BYTES} at most"
        )
    if value.version > VERSION:
        raise Unsupported(
            f"the node reports tasks in version {value.version}; this manager reads up to "
            f"{VERSION}: upgrade the managers first"
        )
    try:
        return _STATUS_DECODER.decode(value.msgpack)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"invalid status of a task: {error}") from error
