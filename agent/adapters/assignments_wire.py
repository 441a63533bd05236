"""Convert assignments and task statuses to and from protobuf messages."""

from __future__ import annotations

from typing import Any

import msgspec

from agent.core.assignments import Assignment, AssignmentKey, AssignmentsMessage
from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.errors import Unsupported
from skep.api.types.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.wire_version import VERSION

_KINDS: dict[int, type[Assignment]] = {
    wire.ASSIGNMENT_KIND_TASK: AssignedTask,
    wire.ASSIGNMENT_KIND_SECRET: AssignedSecret,
    wire.ASSIGNMENT_KIND_CONFIG: AssignedConfig,
    wire.ASSIGNMENT_KIND_NETWORK: ClusterNetwork,
}


def to_wire(value: Any) -> wire.ApiValue:
    """Encode an API object as an `ApiValue` message.

    Managers of any version accept the message, because older versions ignore unknown fields.
    """
    return wire.ApiValue(version=1, msgpack=msgspec.msgpack.encode(value))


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
