"""Faults of a group. Each is a context manager of the ledger and the slots, the primary's first."""

import os
import signal
import time
from contextlib import contextmanager, suppress

from tests.integration.cluster.lan import descendants, read_cmdline
from tests.integration.failover.group import TIMEOUT_S
from tests.support.waiting import wait_until

_LOST_ELECTION = "i am not the healthiest node"


@contextmanager
def freeze(pids):
    """Stop these processes while the block runs."""

    def send(number):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    send(signal.SIGSTOP)
    try:
        yield
    finally:
        send(signal.SIGCONT)


def list_pids(machine, text=b""):
    """Return the machine's processes whose command line contains the text."""
    return [pid for pid in machine.network.processes(machine.number) if text in read_cmdline(pid)]


@contextmanager
def _cut_power(ledger, slots):
    machine = ledger.group.homes[slots[0]]
    machine.power_off()
    yield
    machine.power_on()


@contextmanager
def _partition(ledger, slots):
    machine = ledger.group.homes[slots[0]]
    machine.network.partition(machine.number)
    yield
    machine.network.heal()


def _freeze_node(ledger, slots):
    return freeze(list_pids(ledger.group.homes[slots[0]]))


def _freeze_patroni(ledger, slots):
    """PostgreSQL goes on as a primary that reaches both standbys."""
    return freeze(list_pids(ledger.group.homes[slots[0]], b"-m\0patroni"))


def _fill_disk(ledger, slots):
    return ledger.group.homes[slots[0]].full_disk()


def _hang_disk(ledger, slots):
    return ledger.group.homes[slots[0]].disk.hung()


@contextmanager
def _lose_managers(ledger, slots):
    managers = [machine.manager_pid() for machine in ledger.group.machines]
    with freeze(managers), _partition(ledger, slots):
        yield


@contextmanager
def _outrun_standby(ledger, slots):
    """Only one of the two candidates has the last rows."""
    primary, behind = (ledger.group.homes[slot] for slot in slots[:2])
    primary.network.cut(primary.number, to=[behind.number])
    for _ in range(5):
        ledger.wait_for_writes(slots[:1])
    with _cut_power(ledger, slots):
        primary.network.heal()
        yield


@contextmanager
def _fill_standby_disk(ledger, slots):
    """Let the primary write more log than the standby has allocated."""
    with _fill_disk(ledger, slots[1:]):
        for _ in range(3):
            ledger.group.query(slots[0], "SELECT pg_switch_wal()")
            ledger.wait_for_writes(slots[:1])
        yield


@contextmanager
def _leave_stale_standby(ledger, slots):
    """Bring back a standby that lacks rows, when the others are lost. It must refuse to lead.

    The other standby's etcd stays, since without a quorum there would be no election to lose.
    """
    group, (primary, stale, other) = ledger.group, slots
    group.homes[stale].power_off()
    for _ in range(5):
        ledger.wait_for_writes([primary, other])
    group.homes[primary].power_off()
    since_s, machine = time.monotonic(), group.homes[other]
    first_pid = machine.get(f"/containers/{group.find_container(other)}/json")["State"]["Pid"]
    with freeze({*descendants([first_pid])} - {*list_pids(machine, b"etcd\0")}):
        group.homes[stale].power_on()
        wait_until(lambda: group.find_container(stale), "the stale member", TIMEOUT_S)
        before = group.read_log(stale).count(_LOST_ELECTION)
        wait_until(
            lambda: group.read_log(stale).count(_LOST_ELECTION) > before + 1,
            "two lost elections",
            TIMEOUT_S,
        )
        assert group.query(stale, "SELECT pg_is_in_recovery()") == ["t"]
        assert ledger.list_acks(since_s) == []
    yield
    group.homes[primary].power_on()


@contextmanager
def _cut_all_power(ledger, _slots):
    for step in ("cut_off", "power_off", "power_on"):
        for machine in ledger.group.machines:
            getattr(machine, step)()
    yield


MIXABLE_FAULTS = {
    "power-cut": _cut_power,
    "partition": _partition,
    "frozen-node": _freeze_node,
    "frozen-patroni": _freeze_patroni,
    "lost-managers": _lose_managers,
    "full-disk": _fill_disk,
    "hung-disk": _hang_disk,
}
"""These need no writes to begin, so they can also hit a group during an operation."""
FAILOVER_FAULTS = {
    **MIXABLE_FAULTS,
    "lagging-standby": _outrun_standby,
    "stale-standby": _leave_stale_standby,
}
FAULTS = {
    **FAILOVER_FAULTS,
    "standby-power-cut": lambda ledger, slots: _cut_power(ledger, slots[1:]),
    "standby-full-disk": _fill_standby_disk,
    "all-power-cut": _cut_all_power,
}
