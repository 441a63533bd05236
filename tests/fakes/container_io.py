"""A harness with one container, for the attach, exec, logs and health operations."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import cast

from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleState, Status
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from engine.containers.tracker import ContainerTracker
from engine.logs.ports import LogFiles
from engine.networks.drivers import Drivers
from engine.runtime.core.kernel_features import KernelFeatures
from engine.runtime.ports.runtime import MonitoredProcess
from engine.settings import LiveSettings, Settings
from skep.api.types.containers import ContainerConfig, HostConfig
from tests.fakes.clock import FakeClock
from tests.fakes.monitor import FakeMonitor
from tests.fakes.records import FakeRecords

FEATURES = KernelFeatures(
    cgroup_version=2,
    controllers=frozenset(),
    capabilities=frozenset({"CAP_CHOWN", "CAP_SYS_ADMIN"}),
    cpus=2,
    memory_bytes=1 << 30,
    kernel=(6, 1),
    architecture="x86_64",
)
CONTAINER_ID = "c" * 64


class FakeEventBus:
    """Stands in for `EventBus`; `actions` are the published actions, in order."""

    def __init__(self) -> None:
        self.actions: list[str] = []

    def publish(
        self, kind: str, action: str, actor_id: str, attributes: Mapping[str, str], owner: str = ""
    ) -> None:
        """Record the action."""
        self.actions.append(action)


class EmptyRootfs:
    """A container without /etc/passwd."""

    async def read_all(self, root: Path, *paths: str) -> list[bytes]:
        """Return empty files."""
        return [b"" for _ in paths]


class ExecDirectories:
    """The part of `Bundles` that execs use, without a disk."""

    async def write_exec(
        self, container_id: str, exec_id: str, process: object, *, has_secrets: bool = False
    ) -> Path:
        """Return the exec's directory without creating it."""
        return Path("/bundles") / container_id / "exec" / exec_id

    async def remove_exec(self, container_id: str, exec_id: str) -> None:
        """Do nothing."""


class FakeRuntime:
    """The part of `OciRuntime` that kills execs; `killed` lists the pids, in order."""

    def __init__(self) -> None:
        self.killed: list[int] = []

    async def end_script(self, pid: int) -> None:
        self.kill_process_group(pid)

    def read_name(self, pid: int) -> str:
        return "sh"

    def kill_process_group(self, pid: int) -> None:
        """Record the pid."""
        self.killed.append(pid)


class ContainerHarness:
    """One container with its store, monitor, clock and events; the other ports are absent."""

    def __init__(self, directory: Path, *, logs: LogFiles | None = None) -> None:
        self.clock = FakeClock()
        self.monitor = FakeMonitor()
        self.events = FakeEventBus()
        self.runtime = FakeRuntime()
        self.tracker = ContainerTracker()
        self.records = FakeRecords()
        self.store = ContainerStore(self.records)
        self.bundle = directory / "bundle"
        self.log_path = directory / "container.log"
        self.env = cast(
            "ContainersEnv",
            SimpleNamespace(
                settings=LiveSettings(Settings()),
                store=self.store,
                tracker=self.tracker,
                events=self.events,
                images=SimpleNamespace(snapshotter=SimpleNamespace(root=lambda _: directory)),
                monitor=self.monitor,
                runtime=self.runtime,
                clock=self.clock,
                logs=logs,
                rootfs=EmptyRootfs(),
                bundles=ExecDirectories(),
                kernel=SimpleNamespace(features=lambda: FEATURES),
                networks=SimpleNamespace(drivers=Drivers()),
                selinux=None,
            ),
        )

    def add(
        self,
        status: Status = Status.RUNNING,
        config: ContainerConfig | None = None,
        host_config: HostConfig | None = None,
    ) -> ContainerRecord:
        """Add the container to the store; a running container also gets a monitor."""
        record = ContainerRecord(
            id=CONTAINER_ID,
            name="web",
            created_ns=0,
            image_id="",
            image_ref="busybox",
            chain_ids=[],
            config=config or ContainerConfig(),
            host_config=host_config or HostConfig(),
            path="sh",
            args=[],
            state=LifecycleState(status=status, pid=7),
            log_path=str(self.log_path),
        )
        self.store.set(record)
        self.store.reserve_name(record.name, record.id)
        if record.state.has_process:
            self.tracker.get_or_create(record.id).monitored = MonitoredProcess(self.bundle, 6, 1, 7)
        return record

    def set_status(self, status: Status) -> None:
        """Change the container's status."""
        record = self.store.get(CONTAINER_ID)
        self.store.set(replace(record, state=replace(record.state, status=status)))

    def exit(self) -> None:
        """Simulate the exit of the container's process."""
        self.set_status(Status.EXITED)
        tracked = self.tracker.get_or_create(CONTAINER_ID)
        tracked.monitored = None
        tracked.exited.notify(0)
