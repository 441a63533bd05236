"""The fault "clone": a copy of a machine's disk boots with another address."""

from contextlib import contextmanager

from tests.chaos.machines import FaultyMachine
from tests.integration.cluster.clones import list_container_starts, run_clone
from tests.integration.cluster.host import Host
from tests.support.faketime import build_faketime_command, write_offset


class _Clone(Host):
    """A host with the cluster's date, which may be months ahead."""

    @property
    def daemon(self):
        write_offset(self.root / "clock", FaultyMachine.skipped_s)
        return [*build_faketime_command(self.root / "clock"), *super().daemon]


@contextmanager
def boot_clone(machine, _others, _chance):
    """Let the clone leave at the end, which must not harm the original."""
    with run_clone(machine, machine.disk.hung(), _Clone) as clone:
        yield
        assert (list_container_starts(clone), clone.manager_pid()) == ([], None)
        clone.docker("swarm", "leave", "--force")
