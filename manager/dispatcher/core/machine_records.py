"""Store a node's machine: its boot, its disk's marks, its clones, and its homes' setbacks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.dispatcher.core.registration import Machine, has_moved, identify
from manager.orchestrator.claims.core.setbacks import record_setback
from manager.state.core.additions import KINDS
from manager.state.core.query import View
from manager.state.core.tables import NODE_MACHINES
from manager.state.core.transaction import Transaction
from manager.state.objects.machine import Clone, DiskMark, NodeMachine
from manager.state.queries.node_status import Registration

_MAX_CLONES: Final = 8


def get_record(state: View | Transaction, node_id: str) -> NodeMachine:
    """Return a node's record, or an empty one."""
    return state.node_machines.get(node_id) or NodeMachine(id=node_id)


def get_stored_holder(state: View | Transaction, node_id: str) -> Machine:
    """Return the machine that has last registered with any leader. Errors: NoSuchNode."""
    address = state.nodes.require(node_id).status.Addr
    return Machine(boot_id=get_record(state, node_id).boot_id, address=address)


def needs_marks(view: View, node_id: str) -> bool:
    """Return whether a node has a home, and another manager would remember its marks."""
    if view.schema < KINDS[NODE_MACHINES.kind] or not view.claims.count(node=node_id):
        return False
    return any(id_ != node_id for id_ in view.nodes.list_ids(membership="manager"))


def record_registration(
    tx: Transaction, node_id: str, registration: Registration, confirmed: DiskMark | None
) -> None:
    """Store an admitted machine. Call it before the node gets its new address.

    confirmed:  the last confirmed mark, if the machine's disk is behind it.
    """
    if node_id not in tx.nodes or tx.schema < KINDS[NODE_MACHINES.kind]:
        return
    record, holder = get_record(tx, node_id), get_stored_holder(tx, node_id)
    if has_moved(identify(registration), holder):
        record = replace(record, former_address=holder.address)
    if (mark := registration.disk_mark) is not None:
        if confirmed is not None:
            record_setback(tx, node_id, mark.time_ns, confirmed.time_ns)
            record = _with_mark(record, confirmed)
        record = _with_mark(record, mark)
    clones = tuple(clone for clone in record.clones if clone.address != registration.address)
    _put(tx, replace(record, boot_id=registration.boot_id, clones=clones))


def record_marks(tx: Transaction, marks: Iterable[tuple[str, DiskMark]]) -> None:
    """Store confirmed marks, by node id."""
    for node_id, mark in marks:
        if mark.number > (record := get_record(tx, node_id)).mark.number:
            _put(tx, _with_mark(record, mark))


def add_clone(record: NodeMachine, clone: Clone) -> NodeMachine:
    """Return a record that lists a clone, unless the list is full."""
    others = [other for other in record.clones if other.address != clone.address]
    clones = sorted([*others, clone], key=lambda clone: clone.address)
    return record if len(clones) > _MAX_CLONES else replace(record, clones=tuple(clones))


def record_clone(tx: Transaction, node_id: str, clone: Clone) -> None:
    """Store a refused machine."""
    _put(tx, add_clone(get_record(tx, node_id), clone))


def forget_clone(tx: Transaction, node_id: str, address: str) -> None:
    """Delete the record of a refused machine."""
    record = get_record(tx, node_id)
    _put(tx, replace(record, clones=tuple(c for c in record.clones if c.address != address)))


def _with_mark(record: NodeMachine, mark: DiskMark) -> NodeMachine:
    return replace(record, mark=mark, highest_mark=max(record.highest_mark, mark.number))


def _put(tx: Transaction, record: NodeMachine) -> None:
    if record.id not in tx.nodes or tx.schema < KINDS[NODE_MACHINES.kind]:
        return
    if record != get_record(tx, record.id):
        is_new = record.id not in tx.node_machines
        (tx.node_machines.create if is_new else tx.node_machines.update)(record)
