"""Three managers that share no files with each other, or with the machine that runs the client."""

import os
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass, field

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.internet import create_wireguard_swarm, hosts_at_providers
from tests.integration.cluster.lan import read_cmdline
from tests.integration.cluster.swarm import create_swarm
from tests.support.waiting import wait_until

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
    _init: subprocess.Popen | None = field(default=None, init=False)

    @property
    def daemon(self):
        mounts = f"--mount=/proc/{self._init.pid}/ns/mnt"
        return ["nsenter", mounts, f"--wdns={os.getcwd()}", *super().daemon]

    def start(self):
        if self._init is None:
            self._boot()
        super().start()

    def kill_processes(self):
        super().kill_processes()
        if self._init is not None:
            self._init.wait()
            self._init = None

    def power_off(self):
        """End all processes at once, and lose the files that a real machine has in memory."""
        self.kill_processes()
        shutil.rmtree(self.root / "exec")

    def _boot(self):
        """Start the process that holds the mount namespace, so that mounts outlast a daemon."""
        network = f"--net=/run/netns/{self.network.namespace(self.number)}"
        command = ["nsenter", network, "unshare", "--mount", "--propagation=slave"]
        command += ["sh", "-c", _HIDE, "-", str(self.root), *self.hidden, "--", "sleep", "infinity"]
        self._init = subprocess.Popen(command, start_new_session=True)
        wait_until(lambda: read_cmdline(self._init.pid).startswith(b"sleep"), "the mounts")


@contextmanager
def run_machines(laptop, machine_class=Machine, sites=()):
    """Yield a swarm whose machines do not see the folder `laptop`.

    It has three managers on a LAN, or else a node at each of the `sites`, with WireGuard.
    """
    hosts = hosts_at_providers(sites, machine_class) if sites else hosts_on_a_lan(3, machine_class)
    with hosts as machines:
        for machine in machines:
            others = [str(other.root) for other in machines if other is not machine]
            machine.hidden = (str(laptop), "/srv", *others)
        if sites:
            create_wireguard_swarm(machines, heartbeat="2s")
        else:
            create_swarm(machines, managers=3, heartbeat="2s")
        yield machines
