"""Split overlay updates into messages. An update that many nodes share is encoded only once."""

from __future__ import annotations

import weakref
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import chain

import msgspec
from msgspec.structs import replace

from protos.overlay import change_to_wire, to_wire
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.types.networking.http_options import NO_OPTIONS
from skep.api.types.networking.overlay import (
    NetworkUpdate,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)
from skep.process.time_slice import split_into_batches

# The size of a message is estimated in items, where a member or a service counts as one item. This
# limit keeps a message well below gRPC's maximum size.
_ITEMS_PER_MESSAGE = 2000
# When sizing a message, this many bytes of certificates count as one item.
_CERTIFICATE_BYTES_PER_ITEM = 500
# Likewise, this many ids of targets or removed members count as one item.
_IDS_PER_ITEM = 50
_IDS_PER_MESSAGE = _IDS_PER_ITEM * _ITEMS_PER_MESSAGE


class _UpdatePart:
    """A part of a network update that fits into one message."""

    def __init__(self, change: NetworkUpdate) -> None:
        self._change = change
        self.item_count = (
            len(change.members) + sum(map(_count_items, change.services)) + len(change.targets) + 1
        ) + _count_ids(change) // _IDS_PER_ITEM

    @cached_property
    def encoded(self) -> wire.NetworkChange:
        return change_to_wire(self._change)


# Cache of parts, keyed by `id(update)`. An entry is deleted when its update is garbage-collected;
# the parts are copies, so they do not keep the update alive.
_parts_by_update: dict[int, list[_UpdatePart]] = {}


def split_update(update: OverlayUpdate) -> Iterator[wire.OverlayMessage]:
    """Split an update into messages; the last message has the keys and the sequence number."""
    batches = [*_group_parts(chain.from_iterable(map(_get_parts, update.networks)))]
    for number, batch in enumerate(batches, start=1):
        is_last = number == len(batches)
        message = to_wire(
            OverlayUpdate(
                is_complete=update.is_complete and number == 1,
                sequence=update.sequence if is_last else update.sequence - 1,
                keys=update.keys if is_last else None,
            )
        )
        message.has_more = not is_last
        for part in batch:
            # Nodes expect a message to contain at most one change per network.
            if not message.networks or message.networks[-1].network_id != part.encoded.network_id:
                message.networks.add()
            message.networks[-1].MergeFrom(part.encoded)
        yield message


def _get_parts(change: NetworkUpdate) -> list[_UpdatePart]:
    if id(change) not in _parts_by_update:
        parts = chain.from_iterable(map(_split_by_certificates, _split_by_members(change)))
        _parts_by_update[id(change)] = [
            *map(_UpdatePart, chain.from_iterable(map(_split_by_ids, parts)))
        ]
        weakref.finalize(change, _parts_by_update.pop, id(change))
    return _parts_by_update[id(change)]


def _group_parts(parts: Iterable[_UpdatePart]) -> Iterator[list[_UpdatePart]]:
    """Group parts into one batch per message. If there are no parts, yield one empty batch."""
    batch: list[_UpdatePart] = []
    item_count = 0
    for part in parts:
        if batch and item_count + part.item_count > _ITEMS_PER_MESSAGE:
            yield batch
            batch, item_count = [], 0
        batch.append(part)
        item_count += part.item_count
    yield batch


def _count_items(service: OverlayService) -> int:
    if service.http is None:
        return 1
    size = sum(len(certificate.pem) for certificate in service.http.certificates)
    if service.http.options != NO_OPTIONS:  # passwords and pages can be as large as certificates
        size += len(msgspec.msgpack.encode(service.http.options))
    return 1 + size // _CERTIFICATE_BYTES_PER_ITEM


def _count_ids(change: NetworkUpdate) -> int:
    return (
        len(change.removed_members)
        + sum(len(service.targets) for service in change.services)
        + sum(len(part.targets) + len(part.removed) + len(part.canaries) for part in change.targets)
    )


def _split_by_ids(change: NetworkUpdate) -> Iterator[NetworkUpdate]:
    """Move the targets and the removed members to separate parts if there are too many."""
    if _count_ids(change) <= _IDS_PER_MESSAGE:
        yield change
        return
    services = tuple(replace(service, targets={}) for service in change.services)
    yield replace(change, services=services, targets=(), removed_members=())
    empty = NetworkUpdate(network_id=change.network_id)
    added = (TargetsChange(service_id=s.id, targets=s.targets) for s in change.services)
    for targets in (*added, *change.targets):
        no_targets = TargetsChange(service_id=targets.service_id)
        for weights in split_into_batches([*targets.targets.items()], _IDS_PER_MESSAGE):
            part = dict(weights)
            canaries = tuple(id_ for id_ in targets.canaries if id_ in part)
            yield replace(empty, targets=(replace(no_targets, targets=part, canaries=canaries),))
        for ids in split_into_batches(targets.removed, _IDS_PER_MESSAGE):
            yield replace(empty, targets=(replace(no_targets, removed=tuple(ids)),))
    for ids in split_into_batches(change.removed_members, _IDS_PER_MESSAGE):
        yield replace(empty, removed_members=tuple(ids))


def _split_by_certificates(change: NetworkUpdate) -> Iterator[NetworkUpdate]:
    """Split a change by its services if their certificates are too large for one message.

    The list of services is never split for any other reason, because older nodes would
    mistake the first part for the full list.
    """
    start = item_count = 0
    for position, service in enumerate(change.services):
        if item_count > _ITEMS_PER_MESSAGE:
            yield NetworkUpdate(
                network_id=change.network_id,
                network=change.network,
                members=change.members,
                services=change.services[start:position],
            )
            change, start, item_count = replace(change, network=None, members=()), position, 0
        item_count += _count_items(service) - 1
    yield replace(change, services=change.services[start:])


def _split_by_members(change: NetworkUpdate) -> Iterator[NetworkUpdate]:
    """Split a change into parts with a limited number of members each.

    The first part carries the network, and the last part carries all remaining fields.
    """
    members = change.members
    if len(members) <= _ITEMS_PER_MESSAGE:
        yield change
        return
    yield NetworkUpdate(
        network_id=change.network_id, network=change.network, members=members[:_ITEMS_PER_MESSAGE]
    )
    for start in range(_ITEMS_PER_MESSAGE, len(members), _ITEMS_PER_MESSAGE):
        part = members[start : start + _ITEMS_PER_MESSAGE]
        if start + _ITEMS_PER_MESSAGE < len(members):
            yield NetworkUpdate(network_id=change.network_id, members=part)
        else:
            yield replace(change, network=None, members=part)
