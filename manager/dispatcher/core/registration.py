"""The check at registration, which finds clones, and disks that have gone back in time.

A disk can be copied or set back, so a certificate identifies a node, but no single machine. The
*holder* is the machine that has registered last. Another machine takes its place only if the
holder is gone, as after a reboot or a change of address:

| the arriving machine differs by | the holder                               | verdict  |
| nothing                         |                                          | admitted |
| anything                        | has a session, and answers               | clone    |
| anything                        | has a session, and has not answered yet  | wait     |
| its boot and its address        | has none, but its host never fell silent | clone    |
| its boot and its address        | has none, and its host may be up         | wait     |
| anything                        | is gone                                  | admitted |

An admitted machine is *set back* if its disk lacks a mark that the node has confirmed.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from msgspec import Struct

from manager.state.objects.machine import DiskMark
from manager.state.queries.node_status import Registration

# Two machines that boot together may reach each other only later. The one that has moved yields.
_SENIORITY_S: Final = 60.0


class Verdict(Enum):
    """The answer to a machine that registers."""

    ADMITTED = auto()
    SET_BACK = auto()  # admitted, but its disk has gone back in time
    WAIT = auto()  # the evidence is not in yet
    CLONE = auto()


class HolderState(Enum):
    """The leader's evidence that the holder still runs."""

    GONE = auto()
    HOST_MAY_BE_UP = auto()  # no probe has ended, or another machine may have its address by now
    HOST_STAYED_UP = auto()  # its host has answered every probe since its session's end
    CONNECTED = auto()  # its connection looks open, as it also does just after a power cut
    ANSWERS = auto()  # it has answered in its session since the other machine arrived


class Machine(Struct, frozen=True, kw_only=True):
    """The facts that tell two machines with one node id apart. Unknown ones are "".

    source:  the address from which it connects. A copy of a running machine may differ in no other.
    """

    boot_id: str = ""
    address: str = ""
    source: str = ""


def identify(registration: Registration) -> Machine:
    """Return the machine that a registration comes from."""
    return Machine(
        boot_id=registration.boot_id, address=registration.address, source=registration.source
    )


def check_registration(
    registration: Registration, holder: Machine, state: HolderState, confirmed: DiskMark
) -> Verdict:
    """Judge a machine by its boot, its address, and the node's last confirmed mark."""
    machine, mark = identify(registration), registration.disk_mark
    is_behind = mark is not None and mark.number < confirmed.number
    # A delayed request of the holder is behind too, so the holder's own session must be over.
    if is_behind or not _is_same(machine, holder):
        if state is HolderState.ANSWERS:
            return Verdict.CLONE
        if state is HolderState.CONNECTED:
            return Verdict.WAIT
    if has_moved(machine, holder):
        if state is HolderState.HOST_STAYED_UP:
            return Verdict.CLONE
        if state is HolderState.HOST_MAY_BE_UP:
            return Verdict.WAIT
    return Verdict.SET_BACK if is_behind else Verdict.ADMITTED


def has_moved(machine: Machine, holder: Machine) -> bool:
    """Return whether a machine has another boot and another address.

    Only then does an answer at the holder's address come from a second machine.
    """
    return _differ(machine.boot_id, holder.boot_id) and _differ(machine.address, holder.address)


def is_senior(uptime_s: float, holder_uptime_s: float) -> bool:
    """Return whether a moved manager prevails over a copy that leads a cluster of its own."""
    return uptime_s > holder_uptime_s + _SENIORITY_S


def locate(machine: Machine, holder: Machine) -> str:
    """Return a clone's own address. It may advertise the holder's, if that one is fixed."""
    is_copied = machine.address == holder.address and machine.source
    return machine.source if is_copied else machine.address


def _is_same(one: Machine, other: Machine) -> bool:
    return not (
        _differ(one.boot_id, other.boot_id)
        or _differ(one.address, other.address)
        or _differ(one.source, other.source)
    )


def _differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other
