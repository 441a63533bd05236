"""A simulated machine: its wall clock, its disk, its containers, and the processes that it runs."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from random import Random
from types import SimpleNamespace

from agent.swarm.ports.manager import ManagerArguments
from agent.tasks.worker import TaskWorker
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from tests.fakes.credential_files import FakeCredentialFiles
from tests.fakes.task_files import FakeTaskFiles
from tests.fakes.wireguard_device import FakeWireGuardDevice
from tests.sim.cluster.daemon import SimulatedDaemon
from tests.sim.cluster.disk import Disk, SimulatedLogFiles, SimulatedTaskRecords
from tests.sim.cluster.engine import Container, SimulatedEngine
from tests.sim.cluster.load_balancer import SimulatedPlane
from tests.sim.cluster.manager_process import SimulatedManager
from tests.sim.cluster.rpc import HostNetwork
from tests.sim.cluster.scheduler import Process
from tests.sim.cluster.supervisor import FaultySupervisor
from tests.sim.cluster.world import World

_VXLAN_PORT = 4789
_RESTART_S = 1.0  # RestartSec in the systemd unit


class Machine:
    """Starts with a daemon that is in no swarm. It also implements `ManagerLauncher`.

    is_restarting:     the daemon has stopped in order, and will return.
    outage_end_s:      the end of the last cut of one of its links, which may be in the future.
    missing_releases:  a manager that starts now refuses the calls that these releases have added.
    """

    def __init__(self, world: World, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.random = Random(world.random.random())
        self.data_root: Path = world.directory / name / "data"
        self.exec_root: Path = world.directory / name / "run"
        self.clock_offset_s = 0.0
        self.level = NEWEST_LEVEL
        self.is_restarting = False
        self.restart_began_s = self.outage_end_s = float("-inf")
        self.missing_releases: tuple[str, ...] = ()
        self.network = HostNetwork(world.network, address)
        self.disk = Disk(self.random)
        self.storage = world.storage
        self.groups = world.groups
        self.log_files = SimulatedLogFiles(self.disk)
        self.task_records = SimulatedTaskRecords(self.disk)
        self.engine = SimulatedEngine(
            world.kernel, self.disk, self._on_container_change, self._read_files
        )
        self.on_container_change: Callable[[Machine, Container], None] = lambda *_: None
        self.on_failure: Callable[[Machine, str], None] = lambda *_: None
        self.wireguard = FakeWireGuardDevice()
        self.task_worker: TaskWorker | None = None
        self.daemon: SimulatedDaemon | None = None
        self.manager: SimulatedManager | None = None
        self._world = world
        self._reset_memory()
        self.power_on()

    def __repr__(self) -> str:
        return self.name

    @property
    def has_power(self) -> bool:
        return self.address in self._world.network.powered_hosts

    @property
    def node(self):
        """The swarm node; None without a daemon."""
        return self.daemon.membership.node if self.daemon.process.is_alive else None

    def now_ns(self) -> int:
        """Return the time of this machine's wall clock."""
        return self._world.now_ns() + int(self.clock_offset_s * 1e9)

    def list_loops(self) -> list[tuple[FaultySupervisor, str]]:
        """Return the supervised loops of the daemon and the manager."""
        supervisors = [self.daemon.supervisor] if self.daemon.process.is_alive else []
        if self.manager is not None and self.manager.is_serving:
            supervisors.append(self.manager.components.supervisor)
        return [(supervisor, name) for supervisor in supervisors for name in supervisor.running]

    def list_broken_paths(self) -> list[BrokenPath]:
        """Return the result of the engine's probes of its peers."""
        network, addresses = self._world.network, self._world.addresses_by_node_id
        addresses[self.node.node_id] = self.address
        return [
            BrokenPath(
                node_id=node_id,
                address=address,
                fault=PathFault.SILENT,
                port=_VXLAN_PORT,
                network_ids=network_ids,
            )
            for node_id, address in addresses.items()
            if not network.can_talk(self.address, address)
            and (network_ids := self.plane.list_shared_networks(node_id))
        ]

    def describe(self):
        """Return the fields of `docker info` that a node reports."""
        plugins = SimpleNamespace(Volume=["local"], Network=["overlay"], Authorization=[], Log=[])
        return SimpleNamespace(
            Name=self.name,
            Plugins=plugins,
            Labels=[],
            Architecture="x86_64",
            OSType="linux",
            NCPU=4,
            MemTotal=8 << 30,
            GenericResources=[],
        )

    # The operator's actions, and the faults

    def power_on(self) -> None:
        self._world.network.powered_hosts.add(self.address)
        self.start_daemon()

    def power_off(self) -> None:
        """Cut the power: peers get no packet about it."""
        self._world.network.powered_hosts.discard(self.address)
        for child in filter(None, (self.daemon, self.manager)):
            child.process.kill()
        self.engine.lose_power()
        self.task_records.lose_unsynced_writes(self._world.scheduler.now_s)
        self._reset_memory()

    def start_daemon(self) -> None:
        """Start the daemon, unless it runs or the machine is off."""
        if self.has_power and not (self.daemon and self.daemon.process.is_alive):
            self.engine.start_daemon()
            self.daemon = SimulatedDaemon(self)
            self.daemon.process.on_exit.append(self._terminate_manager)

    async def launch(self, arguments: ManagerArguments) -> SimulatedManager:
        if self.manager is not None:
            self.manager.process.kill()  # the child of an earlier daemon
        self.manager = SimulatedManager(self, arguments)
        return self.manager

    # The processes' side

    def start_process(self, program: str) -> Process:
        process = Process(self._world.scheduler, f"{self.name}/{program}", self.now_ns)
        self._world.trace.add(process.name, "starts")
        return process

    def exit_process(self, process: Process, failure: str = "") -> None:
        """End a process at its own request. After a failure, systemd starts a daemon again."""
        self._world.trace.add(process.name, "exits", failure)
        process.kill()
        if failure:
            self.on_failure(self, failure)
        if failure and process is self.daemon.process:
            self._world.kernel.call_later(_RESTART_S, self.start_daemon)

    def _terminate_manager(self) -> None:
        if self.manager is not None:
            self.manager.terminate()  # as `setpriv --pdeathsig` does

    def _reset_memory(self) -> None:
        """Empty the kernel's tables, and the tmpfs."""
        self.plane = SimulatedPlane()
        self.task_files = FakeTaskFiles()
        self.credential_files = FakeCredentialFiles()
        shutil.rmtree(self.exec_root, ignore_errors=True)
        self.exec_root.mkdir(parents=True)

    def _read_files(self, task_id: str) -> bytes:
        return b"".join(file.content for file in self.task_files.placed.get(task_id, ()))

    def _on_container_change(self, container: Container) -> None:
        event = "runs" if container.is_running else f"ended with {container.exit.code}"
        self._world.trace.add(f"{self.name}/container", event, repr(container))
        self.on_container_change(self, container)
