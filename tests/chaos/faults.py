"""The faults. Each is a context manager: it begins on entry, and is healed on exit."""

import os
import signal
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum, auto

from tests.chaos.clones import boot_clone
from tests.chaos.long_outage import switch_off_for_months
from tests.chaos.old_disks import set_disk_back
from tests.integration.cluster.lan import kill_all, read_cmdline
from tests.integration.cluster.shaping import LinkShape

FOREVER = float("inf")


class Harm(Enum):
    """The requests that a fault may fail."""

    NONE = auto()
    AT_THE_NODE = auto()
    """Those that enter at the node or need its tasks. Other nodes' gateways use other replicas."""
    BETWEEN_TWO_NODES = auto()
    EVERYWHERE = auto()


@dataclass(frozen=True)
class Fault:
    """`cause(machine, others, chance)` is the context manager.

    finding:        what `skep status` must say about the node, as a regular expression, if the
                    fault lasts; "" if it need not say anything while all requests succeed.
    keeps_tasks_s:  for how many seconds of the fault no task may be replaced.
    restarts:       whether it ends a daemon or a manager.
    harms_for_s:    requests that begin later than this must succeed, even if the fault lasts.
    needs_manager:  whether it cannot happen to a worker.
    hits_leader:    whether it always happens to the leader.
    stops_writes:   within 15 s, the finding must appear, and another manager must lead.
    drops_writes:   whether it loses the writes that were not synced.
    sets_back:      whether it also loses the synced writes of its own duration.
    """

    cause: Callable
    harm: Harm
    finding: str = ""
    keeps_tasks_s: float = 10
    restarts: bool = False
    harms_for_s: float = FOREVER
    needs_manager: bool = False
    hits_leader: bool = False
    stops_writes: bool = False
    drops_writes: bool = False
    sets_back: bool = False


_ABSENT = "down|unreachable|disconnected|no session"
_DAY_S = 86400


@contextmanager
def _kill_daemon(machine, _others, _chance):
    machine.crash()
    yield
    machine.start()


@contextmanager
def _kill_all_daemons(machine, others, _chance):
    for each in (machine, *others):
        each.crash()
    for each in (machine, *others):
        each.start()
    yield


@contextmanager
def _kill_manager(machine, _others, _chance):
    machine.kill_manager()
    yield


@contextmanager
def _stop_daemon(machine, _others, _chance):
    machine.freeze()
    yield
    machine.thaw()


@contextmanager
def _stop_manager(machine, _others, _chance):
    pid = machine.manager_pid()
    os.kill(pid, signal.SIGSTOP)
    yield
    os.kill(pid, signal.SIGCONT)


def _list_programs(machine, name):
    pids = machine.network.processes(machine.number)
    return sorted(pid for pid in pids if read_cmdline(pid).partition(b"\0")[0].endswith(name))


@contextmanager
def _kill_gateway(machine, _others, _chance):
    pids = _list_programs(machine, b"haproxy")
    assert pids, "no HAProxy runs"
    kill_all(pids)
    yield


@contextmanager
def _stop_gateway(machine, _others, _chance):
    """Only the daemon heals this fault."""
    for pid in _list_programs(machine, b"haproxy"):
        os.kill(pid, signal.SIGSTOP)
    yield


@contextmanager
def _kill_monitor(machine, _others, chance):
    monitors = _list_programs(machine, b"conmon")
    kill_all(chance.sample(monitors, min(1, len(monitors))))
    yield


@contextmanager
def _cut_power(machine, _others, _chance):
    machine.power_off()
    yield
    machine.power_on()


@contextmanager
def _cut_all_power(machine, others, _chance):
    machines = machine, *others
    for node in machines:
        node.cut_off()
    for node in machines:
        node.power_off()
    for node in machines:
        node.power_on()
    yield


@contextmanager
def _partition(machine, _others, _chance):
    machine.network.partition(machine.number)
    yield
    machine.network.heal()


@contextmanager
def _cut_one_way(machine, others, chance):
    sides = [[machine.number], [other.number for other in others]]
    chance.shuffle(sides)
    machine.network.cut(*sides[0], to=sides[1])
    yield
    machine.network.heal()


@contextmanager
def _cut_one_link(machine, others, chance):
    other = chance.choice(others)
    machine.network.cut(machine.number, to=[other.number])
    machine.network.cut(other.number, to=[machine.number])
    yield
    machine.network.heal()


@contextmanager
def _flush_firewall(machine, _others, _chance):
    machine.run("nft", "flush", "ruleset")
    yield


def block(ports):
    """Return a fault in which the machine's own firewall drops packets."""

    @contextmanager
    def block(machine, _others, _chance):
        chain = "chain input { type filter hook input priority 0; iifname eth0 %s drop; }"
        machine.run("nft", f"table inet site {{ {chain % ports}; }}")
        yield
        machine.run("nft", "delete", "table", "inet", "site")

    return block


def _shape_link(machine, _others, _chance):
    shape = LinkShape(rate_bps=5_000_000, delay_s=0.15, loss=0.01)
    return machine.network.shaped(machine.number, shape=shape)


@contextmanager
def _fill_disk(machine, _others, _chance):
    with machine.full_disk():
        yield


def _hang_disk(machine, _others, _chance):
    return machine.disk.hung()


@contextmanager
def _kill_disk(machine, _others, _chance):
    """Only a reboot brings the disk back."""
    machine.disk.fail()
    yield
    machine.power_off()
    machine.power_on()


@contextmanager
def _jump_clock(machine, _others, chance):
    """15 minutes exceed a deploy's deadline, and after 80 days a certificate is due for renewal."""
    offset_s = chance.choice([-7200, -600, 900, 7200, 80 * _DAY_S])
    print(f"    the clock jumps by {offset_s} s", flush=True)
    machine.set_clock(offset_s)
    yield
    machine.set_clock(0)


FAULTS = {
    "daemon-killed": Fault(_kill_daemon, Harm.NONE, _ABSENT, restarts=True),
    "all-daemons-killed": Fault(_kill_all_daemons, Harm.NONE, "", FOREVER, restarts=True),
    "manager-killed": Fault(
        _kill_manager, Harm.NONE, "", FOREVER, restarts=True, needs_manager=True
    ),
    "daemon-stopped": Fault(_stop_daemon, Harm.NONE, _ABSENT),
    "manager-stopped": Fault(_stop_manager, Harm.NONE, _ABSENT, FOREVER, needs_manager=True),
    "gateway-killed": Fault(_kill_gateway, Harm.AT_THE_NODE, "", FOREVER),
    "gateway-stopped": Fault(_stop_gateway, Harm.AT_THE_NODE, "", FOREVER),
    "monitor-killed": Fault(_kill_monitor, Harm.AT_THE_NODE, "", 0),
    "power-cut": Fault(_cut_power, Harm.AT_THE_NODE, _ABSENT, 0, restarts=True, drops_writes=True),
    "all-power-cut": Fault(
        _cut_all_power, Harm.EVERYWHERE, "", 0, restarts=True, drops_writes=True
    ),
    "off-for-months": Fault(
        switch_off_for_months, Harm.EVERYWHERE, "", 0, restarts=True, drops_writes=True
    ),
    "partition": Fault(_partition, Harm.AT_THE_NODE, _ABSENT),
    "one-way-partition": Fault(_cut_one_way, Harm.AT_THE_NODE, _ABSENT),
    "one-link": Fault(_cut_one_link, Harm.BETWEEN_TWO_NODES, "reach", FOREVER),
    "firewall-flushed": Fault(_flush_firewall, Harm.AT_THE_NODE, "", FOREVER),
    "tunnel-port-blocked": Fault(block("udp dport 4789"), Harm.AT_THE_NODE, "4789", FOREVER),
    "lossy-tunnel": Fault(
        block("udp dport 4789 numgen random mod 2 == 0"), Harm.BETWEEN_TWO_NODES, "4789", FOREVER
    ),
    "manager-port-blocked": Fault(block("tcp dport 2377"), Harm.NONE, needs_manager=True),
    "slow-link": Fault(_shape_link, Harm.NONE, "", FOREVER),
    "clone": Fault(boot_clone, Harm.NONE, "clone", FOREVER),
    "disk-full": Fault(_fill_disk, Harm.AT_THE_NODE, "disk", restarts=True),
    "disk-hung": Fault(_hang_disk, Harm.AT_THE_NODE, "disk", stops_writes=True),
    "disk-dead": Fault(
        _kill_disk, Harm.AT_THE_NODE, "disk", 0, restarts=True, stops_writes=True, drops_writes=True
    ),
    "old-disk": Fault(
        set_disk_back, Harm.AT_THE_NODE, "", 0, restarts=True, drops_writes=True, sets_back=True
    ),
    "clock-jump": Fault(_jump_clock, Harm.NONE, "clock", FOREVER),
}
FAULTS |= {
    f"leader-{name}": replace(FAULTS[name], hits_leader=True)
    for name in ("disk-hung", "disk-dead", "clock-jump")
}
