"""A copy of a machine's whole disk, from which the same machine or another one can boot."""

from __future__ import annotations

import shutil
from copy import deepcopy
from dataclasses import replace

from agent.executor.interface import ExitStatus
from tests.sim.cluster.engine import UNKNOWN_EXIT_CODE, Container
from tests.sim.cluster.machine import Machine


class DiskSnapshot:
    """The node's files, its Raft log, tasks, containers, images and volumes at one moment.

    The machine may run meanwhile. Its memory is not copied, so a boot is as after a power cut.
    """

    def __init__(self, machine: Machine) -> None:
        root, engine, records = machine.data_root, machine.engine, machine.task_records
        self._files = {
            path.relative_to(root): (path.stat().st_mode, path.is_file() and path.read_bytes())
            for path in sorted(root.rglob("*"))
        }
        self._log = machine.log_files.log and machine.log_files.log.copy_to(machine.disk)
        self._tasks, self._networks = dict(records.tasks), dict(records.networks)
        self._containers = [_copy_stopped(container) for container in engine.containers.values()]
        self._volumes, self._images = deepcopy(engine.volumes), set(engine.images)
        self._wireguard_keys, self._level = machine.wireguard.keys, machine.level

    def write_to(self, machine: Machine) -> None:
        """Replace the disk of a machine that is off."""
        assert not machine.has_power
        self._write_files(machine)
        machine.log_files.log = self._log and self._log.copy_to(machine.disk)
        machine.task_records.tasks = dict(self._tasks)
        machine.task_records.networks = dict(self._networks)
        engine = machine.engine
        engine.containers = {c.spec.name: _copy_stopped(c) for c in self._containers}
        engine.volumes.clear()
        engine.volumes.update(deepcopy(self._volumes))
        engine.images = set(self._images)
        machine.wireguard.keys, machine.level = self._wireguard_keys, self._level

    def boot(self, machine: Machine) -> None:
        """Cut a machine's power, if it is on, and start it from this snapshot."""
        if machine.has_power:
            machine.power_off()
        self.write_to(machine)
        machine.power_on()

    def _write_files(self, machine: Machine) -> None:
        shutil.rmtree(machine.data_root, ignore_errors=True)
        machine.data_root.mkdir(parents=True)
        for name, (mode, content) in self._files.items():
            path = machine.data_root / name
            if content is False:
                path.mkdir()
            else:
                path.write_bytes(content)
            path.chmod(mode)


def _copy_stopped(container: Container) -> Container:
    status = ExitStatus(UNKNOWN_EXIT_CODE) if container.is_running else container.exit
    return replace(container, is_running=False, is_healthy=False, exit=status, restart_channel=None)
