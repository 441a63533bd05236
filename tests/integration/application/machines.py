"""Three managers that share no files with each other, or with the machine that runs the client."""

import shutil
from contextlib import contextmanager
from dataclasses import dataclass

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm

# Covers each folder with one of the host's own, which lasts across its reboots.
_HIDE = """
own=$1/own; shift
while [ "$1" != -- ]; do mkdir -p "$own$1" && mount --bind "$own$1" "$1" || exit; shift; done
shift; exec "$@"
"""


@dataclass
class Machine(Host):
    """A host with a mount namespace, in which the folders `hidden` have other contents."""

    hidden: tuple[str, ...] = ()

    @property
    def daemon(self):
        hide = ("sh", "-c", _HIDE, "-", str(self.root), *self.hidden, "--")
        return ["unshare", "--mount", "--propagation=slave", *hide, *super().daemon]

    def power_off(self):
        """End all processes at once, and lose the files that a real machine has in memory."""
        self.kill_processes()
        shutil.rmtree(self.root / "exec")


@contextmanager
def run_machines(laptop, machine_class=Machine):
    """Yield a swarm of three managers, none of which sees the folder `laptop`."""
    with hosts_on_a_lan(3, machine_class) as machines:
        for machine in machines:
            others = [str(other.root) for other in machines if other is not machine]
            machine.hidden = (str(laptop), "/srv", *others)
        create_swarm(machines, managers=3, heartbeat="2s")
        yield machines
