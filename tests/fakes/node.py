"""An in-memory node: fakes of all ports that container operations use."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NoReturn, cast

from engine.containers.env import ContainersEnv
from engine.containers.in_use import create_image_ref_lister
from engine.containers.store import ContainerStore
from engine.containers.tracker import ContainerTracker
from engine.events.bus import EventBus
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, LayerRecord
from engine.images.store import ImageStore
from engine.network_wiring import add_builtin_drivers
from engine.networks.core.bindings import PortInUse
from engine.networks.env import NetworksEnv
from engine.networks.ports.network import BridgeSpec, LinkSpec, QueryHandler, UserNamespace
from engine.networks.store import NetworkStore
from engine.overlay.driver import OverlayDriver
from engine.overlay.env import OverlayEnv
from engine.overlay.state import OverlayState
from engine.runtime.core.cdi import CdiSpec
from engine.runtime.core.kernel_features import Device, KernelFeatures
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.runtime.ports.runtime import (
    CreateContainer,
    MonitoredProcess,
    MonitorExit,
    MonitorSpec,
    MonitorStream,
)
from engine.settings import LiveSettings, RuntimeBinary, Settings
from engine.trust.enforcer import TrustEnforcer
from engine.volumes.env import VolumesEnv
from engine.volumes.store import VolumeStore
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal
from skep.api.types.containers import ContainerConfig
from skep.registry.core.manifest import OciPlatform
from tests.fakes.clock import FakeClock
from tests.fakes.monitor_stream import FakeMonitorStream
from tests.fakes.overlay import (
    FakeEncryption,
    FakeFlows,
    FakeHealthPorts,
    FakeNftRunner,
    FakeOverlayNamespaces,
)
from tests.fakes.pinned_paths import FakePinnedPaths
from tests.fakes.records import FakeRecords
from tests.fakes.volume_disk import FakeVolumeDisk

FEATURES = KernelFeatures(
    cgroup_version=2,
    controllers=frozenset({"cpu", "cpuset", "memory", "pids", "blkio"}),
    capabilities=frozenset({"CAP_CHOWN", "CAP_KILL", "CAP_NET_BIND_SERVICE"}),
    cpus=2,
    memory_bytes=8 << 30,
    kernel=(6, 1),
    architecture="x86_64",
)
LAYER = "sha256:" + "1" * 64
IMAGE = ImageRecord(
    id="sha256:" + "a" * 64,
    config=ContainerConfig(Cmd=["sh"], Env=["PATH=/bin"]),
    chain_ids=[LAYER],
    size=1000,
)


class Machine:
    """The state outside the daemon's process, which survives when the daemon is killed.

    `held` has a (kind, key) for each layer, mount, bundle, namespace, runtime state and directory.
    `failing` names the steps that raise Internal. `effects_left` counts down to a simulated crash,
    after which every step fails.
    """

    def __init__(self) -> None:
        self.held: set[tuple[str, str]] = set()
        self.failing: set[str] = set()
        self.effects_left: int | None = None
        self.steps: list[str] = []
        self.processes: dict[str, MonitoredProcess] = {}
        self.exits: dict[str, MonitorExit] = {}
        self.links: dict[str, Sequence[LinkSpec]] = {}
        self.ooms: set[str] = set()
        self.records = FakeRecords(self._spend)
        self.texts: dict[str, str] = {}
        self.disk = FakeVolumeDisk()
        self.pins = FakePinnedPaths()
        self.clock = FakeClock()

    def step(self, name: str) -> None:
        """Record a step. Errors: Internal if it is in `failing`."""
        self._spend()
        self.steps.append(name)
        if name in self.failing:
            raise Internal(f"{name} failed")

    def _spend(self) -> None:
        if self.effects_left is not None:
            if self.effects_left == 0:
                raise Internal("the daemon is dead")
            self.effects_left -= 1

    def acquire(self, kind: str, key: str) -> None:
        """Record that a resource exists."""
        self.step(f"{kind}.acquire")
        self.held.add((kind, key))

    def release(self, kind: str, key: str) -> None:
        """Record that a resource no longer exists. Idempotent."""
        self.step(f"{kind}.release")
        self.held.discard((kind, key))

    def keys(self, kind: str) -> set[str]:
        """Return the keys of the existing resources of a kind."""
        return {key for held_kind, key in self.held if held_kind == kind}


class _Snapshotter:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    async def prepare(self, container_id: str, chain_ids: Sequence[str]) -> None:
        self._machine.acquire("tree", container_id)

    async def mount(self, container_id: str, mount_label: str = "") -> Path:
        self._machine.acquire("mount", container_id)
        return self.root(container_id)

    async def unmount(self, container_id: str) -> None:
        self._machine.release("mount", container_id)

    async def remove(self, container_id: str) -> None:
        self._machine.release("mount", container_id)
        self._machine.release("tree", container_id)

    def root(self, container_id: str) -> Path:
        return Path("/roots") / container_id

    def driver_data(self, container_id: str, chain_ids: Sequence[str]) -> dict[str, str]:
        return {"UpperDir": f"/roots/{container_id}/upper", "LowerDir": "/layers"}

    async def usage(self, container_id: str) -> int:
        return 10

    def container_ids(self) -> set[str]:
        return self._machine.keys("tree")


class _Runtime:
    def __init__(self, machine: Machine, monitor: _Monitor) -> None:
        self._machine = machine
        self._monitor = monitor
        self.signals: list[int] = []
        self.fatal_signals = {9, 15}
        self.resources: dict[str, Any] = {}

    async def start(self, runtime: RuntimeBinary, container_id: str) -> None:
        self._machine.step("runtime.start")

    async def delete(self, runtime: RuntimeBinary, container_id: str) -> None:
        self._machine.release("state", container_id)

    async def pause(self, runtime: RuntimeBinary, container_id: str) -> None:
        self._machine.step("runtime.pause")

    async def resume(self, runtime: RuntimeBinary, container_id: str) -> None:
        self._machine.step("runtime.resume")

    async def update(
        self, runtime: RuntimeBinary, container_id: str, resources: Mapping[str, Any]
    ) -> None:
        self._machine.step("runtime.update")
        self.resources = dict(resources)

    def signal(self, pid: int, number: int) -> None:
        self.signals.append(number)
        if number in self.fatal_signals:
            self._monitor.end_pid(pid, 128 + number)

    async def end_script(self, pid: int) -> None:
        self.kill_process_group(pid)

    def read_name(self, pid: int) -> str:
        return "sh"

    def kill_process_group(self, pid: int) -> None:
        self.signals.append(9)

    async def list_ids(self) -> set[str]:
        return self._machine.keys("state")


class _Monitor:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._waiting: dict[str, asyncio.Future[MonitorExit]] = {}
        self._on_oom: dict[str, Callable[[], None]] = {}
        self.specs: dict[str, MonitorSpec] = {}
        self.refusal: RuntimeFailed | None = None

    @asynccontextmanager
    async def spawn(self, spec: MonitorSpec) -> AsyncIterator[CreateContainer]:
        yield partial(self._create, spec)

    async def _create(self, spec: MonitorSpec) -> MonitoredProcess:
        self._machine.acquire("state", spec.container_id)
        if self.refusal is not None:
            self._machine.release("state", spec.container_id)
            raise self.refusal
        self.specs[spec.container_id] = spec
        pid = 100 + len(self._machine.steps)
        monitored = MonitoredProcess(spec.bundle, pid, 1, pid + 1)
        self._machine.processes[spec.container_id] = monitored
        return monitored

    async def attach(self, directory: Path) -> MonitorStream:
        return FakeMonitorStream()

    def adopt(self, directory: Path) -> MonitoredProcess | None:
        return self._machine.processes.get(directory.name)

    async def wait(self, monitored: MonitoredProcess) -> MonitorExit:
        key = monitored.directory.name
        if key in self._machine.exits:
            return self._machine.exits.pop(key)
        future = self._waiting.setdefault(key, asyncio.get_running_loop().create_future())
        return await asyncio.shield(future)

    @contextmanager
    def watch_oom(self, monitored: MonitoredProcess, on_oom: Callable[[], None]) -> Iterator[bool]:
        key = monitored.directory.name
        self._on_oom[key] = on_oom
        try:
            yield key in self._machine.ooms
        finally:
            del self._on_oom[key]

    def run_out_of_memory(self, container_id: str) -> None:
        self._machine.ooms.add(container_id)
        if on_oom := self._on_oom.get(container_id):
            on_oom()

    def last_exit(self, directory: Path) -> MonitorExit | None:
        return self._machine.exits.get(directory.name)

    def end(self, container_id: str, code: int | None, *, oom: bool = False) -> None:
        if self._machine.processes.pop(container_id, None) is None:
            return
        oom = oom or container_id in self._machine.ooms
        self._machine.ooms.discard(container_id)
        exit_status = MonitorExit(code, oom_killed=oom, finished_ns=self._machine.clock.now_ns())
        future = self._waiting.pop(container_id, None)
        if future is None:
            self._machine.exits[container_id] = exit_status
        else:
            future.set_result(exit_status)

    def end_pid(self, pid: int, code: int) -> None:
        for container_id, monitored in list(self._machine.processes.items()):
            if monitored.pid == pid:
                self.end(container_id, code)


class _Bundles:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.specs: dict[str, Mapping[str, Any]] = {}

    def directory(self, container_id: str) -> Path:
        return Path("/run/containers") / container_id

    async def create(self, container_id: str, *, has_secrets: bool = False) -> Path:
        self._machine.acquire("bundle", container_id)
        return self.directory(container_id)

    async def write_config(self, container_id: str, spec: Mapping[str, Any]) -> None:
        self.specs[container_id] = spec

    async def remove(self, container_id: str) -> None:
        self._machine.release("bundle", container_id)

    async def list_ids(self) -> set[str]:
        return self._machine.keys("bundle")


class _Files:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.written = machine.texts
        self.present: set[str] = set()
        self.sockets: dict[str, str] = {}

    def directory(self, container_id: str) -> Path:
        return Path("/data/containers") / container_id

    async def write(self, container_id: str, files: Mapping[str, str]) -> None:
        self._machine.acquire("files", container_id)
        self.written.update(files)

    async def edit(self, container_id: str, name: str, change: Callable[[str], str]) -> None:
        self._machine.step("files.edit")
        self.written[name] = change(self.written.get(name, ""))

    async def remove(self, container_id: str) -> None:
        self._machine.release("files", container_id)

    async def list_ids(self) -> set[str]:
        return self._machine.keys("files")

    async def mount_shm(self, container_id: str, size: int) -> Path:
        return self.shm(container_id)

    async def unmount_shm(self, container_id: str) -> None:
        return

    def shm(self, container_id: str) -> Path:
        return self.directory(container_id) / "shm"

    async def find_missing_paths(self, paths: Sequence[str]) -> list[str]:
        return [path for path in paths if path not in self.present]

    async def is_directory(self, path: str) -> bool:
        return path in self.present

    async def resolve_paths(self, paths: Sequence[str]) -> dict[str, str]:
        """Map each host path to its real path, without symbolic links."""
        return {path: path for path in paths}

    async def resolve_sockets(self, paths: Sequence[str]) -> dict[str, str]:
        return {path: self.sockets[path] for path in paths if path in self.sockets}

    async def make_directories(self, paths: Sequence[str]) -> None:
        self.present.update(paths)

    def host_resolv_conf(self) -> str:
        return self.written.get("/etc/resolv.conf", "nameserver 9.9.9.9\n")

    def read_etc_hosts(self) -> str:
        return "127.0.0.1 localhost\n"

    def read_text(self, path: Path) -> str:
        return self.written.get(str(path), "")

    def find_init_binary(self) -> str:
        return "/usr/bin/catatonit"

    def hostname(self) -> str:
        return "node-1"


class _Rootfs:
    async def read(self, root: Path, path: str, limit: int = 0) -> bytes:
        return b"www:x:33:33::/:/bin/sh\n" if path == "/etc/passwd" else b""

    async def read_all(self, root: Path, *paths: str) -> list[bytes]:
        return [await self.read(root, path) for path in paths]

    async def make_directory(self, root: Path, path: str) -> None:
        return

    async def add_standard_files(self, root: Path) -> None:
        return


class _Kernel:
    def features(self) -> KernelFeatures:
        return FEATURES

    async def list_devices(self) -> Sequence[Device]:
        return []

    async def find_devices(self, path: str, *, may_be_empty: bool = False) -> Sequence[Device]:
        return [Device(path, "c", 1, 3)]

    def is_slice_active(self, path: str) -> bool:
        return path == "/apps.slice/apps-limited.slice"

    async def binfmt_handlers(self) -> Sequence[str]:
        """Return no handlers."""
        return ()

    async def cdi_specs(self, directories: Sequence[Path]) -> Sequence[CdiSpec]:
        return []

    async def read_propagation(self, path: str) -> tuple[str, str]:
        return "/", "private"


class _Links:
    def __init__(self, machine: Machine) -> None:
        self.route_mtus: dict[str, object] = {}
        self._machine = machine

    def namespace_path(self, key: str) -> str:
        return f"/run/netns/{key}"

    async def list_host_addresses(self) -> set[str]:
        return {"127.0.0.1"}

    def user_namespace_path(self, key: str) -> str:
        return f"/run/userns/{key}"

    async def open_namespace(
        self, key: str, links: Sequence[LinkSpec], owner: UserNamespace | None = None
    ) -> None:
        try:
            await asyncio.sleep(0)
        finally:
            # As in the real adapter, a cancelled call still completes.
            self._machine.acquire("netns", key)
        self._machine.links[key] = links

    async def close_namespace(self, key: str, host_names: Sequence[str]) -> None:
        await asyncio.sleep(0)
        self._machine.release("netns", key)

    async def attach(self, key: str, link: LinkSpec) -> None:
        self._machine.acquire("link", f"{key}/{link.name}")

    async def remove_link(self, key: str, link: LinkSpec) -> None:
        self._machine.release("link", f"{key}/{link.name}")

    async def set_default_routes(self, key: str, routes: object) -> None:
        self._machine.step("routes")

    async def set_route_mtu(self, key: str, link: str, mtus: object, *, may_increase: bool) -> None:
        self.route_mtus[key] = mtus

    async def route_by_source(self, key: str, routes: object) -> None:
        return

    async def ensure_parent(self, name: str) -> bool:
        return False

    async def ensure_bridge(self, spec: BridgeSpec) -> None:
        return

    async def remove_bridge(self, spec: BridgeSpec) -> None:
        return

    async def set_host_routes(self, spec: BridgeSpec, addresses: object) -> None:
        return

    def has_ipv6(self) -> bool:
        return True

    async def is_forwarding(self, version: int) -> bool:
        return True

    async def list_virtual_uplinks(self) -> set[str]:
        return set()

    async def enable_forwarding(self, *, ipv6: bool, key: str = "") -> None:
        return

    async def adopt(self, *_: object) -> bool:
        return True

    async def list_host_subnets(self, exclude: Collection[str] = ()) -> list[str]:
        return []

    async def list_bridge_addresses(self, name: str) -> list[str]:
        return []

    async def recover_namespaces(
        self, monitor_pids: Sequence[int], pids: Mapping[str, int]
    ) -> list[str]:
        return []

    async def has_namespace(self, key: str) -> bool:
        return key in self._machine.keys("netns")

    async def list_namespaces(self) -> set[str]:
        return self._machine.keys("netns")

    async def list_bridge_ports(self, bridge: str) -> set[str]:
        return set()


class _Firewall:
    async def remove_table(self) -> None:
        return

    async def add_network(self, rules: object) -> None:
        return

    async def remove_network(self, rules: object) -> None:
        return

    async def rebuild(self, networks: object, mappings: object, ports: object) -> None:
        return

    isolates_ports = False

    async def isolate_ports(self) -> None:
        return

    async def masquerade_clients(self, clients: object) -> None:
        return

    async def block_tunnel_ports(self, ports: object) -> None:
        return

    async def block_routing(self, version: int, interfaces: object) -> None:
        return

    async def allow_routing(self) -> None:
        return

    async def publish(self, mappings: object) -> None:
        return

    async def unpublish(self, mappings: object) -> None:
        return


class _Reservations:
    def __init__(self) -> None:
        self.held: set[tuple[str, str, int]] = set()
        self.foreign: set[tuple[str, int]] = set()  # the ports of other programs

    def reserve(self, protocol: str, host_ip: str, port: int) -> None:
        if (protocol, port) in self.foreign:
            raise PortInUse(protocol, host_ip, port)
        self.held.add((protocol, host_ip, port))

    def forward(self, mapping: object, *, link: str = "") -> None:
        return

    def release(self, protocol: str, host_ip: str, port: int) -> None:
        self.held.discard((protocol, host_ip, port))

    def ephemeral_range(self) -> tuple[int, int]:
        return 32768, 60999


class _NameServers:
    def __init__(self) -> None:
        self.handlers: dict[str, QueryHandler] = {}

    async def open(
        self,
        key: str,
        namespace_path: str,
        handler: QueryHandler,
        outside: Callable[[], Sequence[str]],
    ) -> None:
        self.handlers[key] = handler

    def close(self, key: str) -> None:
        self.handlers.pop(key, None)

    async def probe(self, namespace_path: str) -> list[str]:
        del namespace_path
        return []


class Daemon:
    """One run of the daemon; create another on the same machine to simulate a restart."""

    def __init__(self, machine: Machine, settings: Settings | None = None) -> None:
        live_settings = LiveSettings(settings or Settings())
        self.machine = machine
        self.monitor = _Monitor(machine)
        self.runtime = _Runtime(machine, self.monitor)
        self.bundles = _Bundles(machine)
        self.files = _Files(machine)
        self.reservations = _Reservations()
        self.name_servers = _NameServers()
        self.events = EventBus(machine.clock)
        self.store = ContainerStore(machine.records)
        self.images = ImageStore(machine.records)
        networks = NetworksEnv(
            live_settings,
            NetworkStore(machine.records),
            cast("Any", _Links(machine)),
            cast("Any", _Firewall()),
            self.reservations,
            self.events,
            self.name_servers,
            FakeFlows(),
        )
        self.overlay = OverlayEnv(
            networks,
            networks.settings,
            networks.store,
            networks.links,
            networks.firewall,
            networks.reservations,
            networks.name_servers,
            FakeOverlayNamespaces(),
            FakeNftRunner(),
            networks.flows,
            FakeEncryption(),
            OverlayState(),
            FakeHealthPorts(),
        )
        add_builtin_drivers(networks)
        networks.drivers.add("overlay", OverlayDriver(self.overlay))
        unused = cast("Any", None)
        images = ImagesEnv(
            settings=live_settings,
            store=self.images,
            blobs=unused,
            snapshotter=cast("Any", _Snapshotter(machine)),
            events=self.events,
            clock=machine.clock,
            container_image_refs=create_image_ref_lister(self.store),
            registry=unused,
            transfers=unused,
            uploads=unused,
            platform=OciPlatform(os="linux", architecture="amd64"),
            access=UNRESTRICTED,
        )
        volumes = VolumesEnv(
            VolumeStore(machine.records), machine.disk, self.events, machine.clock, machine.pins
        )
        self.env = ContainersEnv(
            live_settings,
            self.store,
            ContainerTracker(),
            images,
            volumes,
            networks,
            self.events,
            clock=machine.clock,
            monitor=cast("Any", self.monitor),
            runtime=self.runtime,
            rootfs=cast("Any", _Rootfs()),
            bundles=cast("Any", self.bundles),
            files=cast("Any", self.files),
            kernel=_Kernel(),
            logs=cast("Any", _NoLogs()),
            log_rotator=cast("Any", None),
            log_delivery=cast("Any", None),
            processes=cast("Any", None),
            stats=cast("Any", None),
            archiver=cast("Any", None),
            trust=TrustEnforcer(images.settings, images.clock, images.registry, machine.records),
        )

    async def boot(self) -> None:
        """Load the records and restore the containers, as the wiring does at start."""
        from engine.containers.restore import restore  # noqa: PLC0415  (restore imports every operation)

        if not self.machine.records.documents:
            await self.images.put(
                IMAGE, [LayerRecord(LAYER, LAYER, 1000)], ["docker.io/library/busybox:latest"]
            )
        await self.images.load()
        await self.env.volumes.store.load()
        await restore(self.env)

    async def kill(self) -> None:
        """Stop this daemon without any cleanup."""
        await self.env.tracker.cancel_all()

    def actions(self) -> list[str]:
        """Return the container events so far, without the names of signals."""
        return [
            event.Action
            for event in self.events.history(None, None, UNRESTRICTED)
            if event.Type == "container"
        ]


class _NoLogs:
    async def open(self, path: Path, *, follow: bool) -> NoReturn:
        raise FileNotFoundError(path)
