"""The fault "clone": a copy of a machine's disk boots with another address."""

from contextlib import contextmanager

from tests.integration.cluster.clones import list_container_starts, run_clone


@contextmanager
def boot_clone(machine, _others, _chance):
    """Let the clone leave at the end, which must not harm the original."""
    with run_clone(machine, machine.disk.hung()) as clone:
        yield
        assert (list_container_starts(clone), clone.manager_pid()) == ([], None)
        clone.docker("swarm", "leave", "--force")
