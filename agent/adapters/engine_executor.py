"""Run tasks' containers on the engine in the daemon's process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
import structlog

from agent.core.connections import exposed_tcp_ports, incoming, listening_ports
from agent.core.task_files import PlacedFile
from agent.core.task_to_container import TaskContainer
from agent.ports.executor import Exit, Running
from api.errors import Internal, NoSuchContainer, NotFound, NotModified, SkepError
from api.references import parse_normalized
from api.types.cluster_networks import PortConfig, PublishMode
from engine.containers.create import create
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.remove import remove
from engine.containers.start import start
from engine.containers.stop import stop
from engine.containers.wait import wait
from engine.core.containers.health import HealthStatus, probe_of
from engine.images.credentials import credentials
from engine.images.pull import pull
from engine.images.refresh import refresh_tag
from engine.overlay.state import OverlayState

log = structlog.get_logger(__name__)

# More simultaneous starts would only compete for the processors.
_STARTS_AT_ONCE = 8
# Closing a listener resets connections that it has not accepted, so wait up to a second for them.
# Accepted connections may last for ever, so wait only 0.2 s for short requests.
_LOOK_AGAIN_S = 0.02
_LOOKS, _LOOKS_AT_ACCEPTED = 50, 10
_PORT_POLL_S = 0.1


class EngineExecutor:
    """Fulfils `Executor`."""

    def __init__(self, env: ContainersEnv, overlay: OverlayState) -> None:
        self._env = env
        self._overlay = overlay
        self._pulls: dict[str, asyncio.Task[None]] = {}
        self._starts = asyncio.Semaphore(_STARTS_AT_ONCE)

    async def provide_image(self, reference: str, auth: str) -> None:
        """Pull the image if it is missing or its tag has moved; tasks share a pull.

        If the registry fails, the node's image of that name is used.
        """
        key = f"{reference} {auth}"
        pulling = self._pulls.get(key)
        if pulling is None:
            pulling = asyncio.ensure_future(self._provide(reference, auth))
            self._pulls[key] = pulling
            pulling.add_done_callback(lambda _: self._pulls.pop(key, None))
        try:
            await asyncio.shield(pulling)
        except SkepError as error:
            raise NotFound(error.message) from error

    def find(self, name: str) -> str | None:
        """Return the id of the container with this name."""
        try:
            record = self._env.store.resolve(name)
        except SkepError:
            return None
        return record.id if record.name == name else None

    async def create(self, container: TaskContainer, files: Sequence[PlacedFile]) -> str:
        """Create the container."""
        hidden = {each.target: each.source for each in files}
        async with self._starts:
            made = await create(self._env, container.request, container.name, hidden, is_task=True)
        return made.Id

    async def start(self, container_id: str) -> None:
        """Start the container."""
        # Its addresses are in the task's assignment.
        self._overlay.placed.add(container_id)
        async with self._starts:
            with suppress(NotModified):
                await start(self._env, container_id)

    def running(self, container_id: str) -> Running:
        """Return the container's process and ports."""
        record = self._record(container_id)
        return Running(record.state.pid, tuple(_ports(record)))

    async def healthy(self, container_id: str) -> bool:
        """Return True once the container is healthy or has ended, False if it is unhealthy."""
        if probe_of(self._record(container_id).config) is None:
            return True
        record = await self._until(
            container_id,
            lambda each: _health(each) is not HealthStatus.STARTING or not each.state.is_running,
        )
        return _health(record) is not HealthStatus.UNHEALTHY or not record.state.is_running

    async def listening(self, container_id: str, ports: Collection[int], timeout_s: float) -> None:
        """Wait, for a limited time, until a container without a health check listens."""
        config = self._record(container_id).config
        exposed = exposed_tcp_ports(config.ExposedPorts or {})
        if probe_of(config) is not None or not (ports or exposed):
            return
        with suppress(TimeoutError, OSError):
            async with asyncio.timeout(timeout_s):
                while pid := self._record(container_id).state.pid:
                    found = listening_ports(*await asyncio.to_thread(_connections, pid))
                    if found.issuperset(ports) if ports else found & exposed:
                        return
                    await asyncio.sleep(_PORT_POLL_S)

    async def unhealthy(self, container_id: str) -> None:
        """Wait until the container becomes unhealthy."""
        if probe_of(self._record(container_id).config) is None:
            await asyncio.get_running_loop().create_future()
        await self._until(container_id, lambda each: _health(each) is HealthStatus.UNHEALTHY)

    async def exited(self, container_id: str) -> Exit:
        """Wait until the container has ended; return how."""
        answer = await wait(self._env, container_id)()
        if isinstance(answer.Error, msgspec.Struct):
            return Exit(answer.StatusCode, answer.Error.Message)
        record = self._env.store.find(container_id)
        is_starved = record is not None and record.state.oom_killed
        return Exit(answer.StatusCode, "out of memory" if is_starved else "")

    async def drained(self, container_id: str) -> None:
        """Wait, briefly, until pending connections are accepted and short requests are done."""
        pid = self._record(container_id).state.pid
        for look in range(_LOOKS):
            # The first pause covers connections sent before the last node learned of the end.
            await asyncio.sleep(_LOOK_AGAIN_S)
            try:
                found = incoming(*await asyncio.to_thread(_connections, pid))
            except OSError:
                return
            if not found.waiting and (not found.accepted or look >= _LOOKS_AT_ACCEPTED):
                return

    async def stop(self, container_id: str) -> None:
        """Stop the container, and kill it after its grace period."""
        with suppress(NotModified):
            await stop(self._env, container_id)

    async def remove(self, container_id: str) -> None:
        """Remove the container and its anonymous volumes."""
        with suppress(NoSuchContainer):
            await remove(self._env, container_id, force=True, volumes=True)
        self._overlay.placed.discard(container_id)

    async def _provide(self, reference: str, auth: str) -> None:
        try:
            self._env.images.store.resolve(reference)
        except NotFound:
            await self._pull(reference, auth)
            return
        try:
            await refresh_tag(self._env.images, reference, credentials(auth))
        except SkepError as error:
            log.warning("task.image_not_refreshed", image=reference, error=error.message)

    async def _pull(self, reference: str, auth: str) -> None:
        named = parse_normalized(reference)
        if not named.tag and not named.digest:
            named = named.with_tag("latest")
        try:
            await pull(self._env.images, str(named), named.digest or "", "", credentials(auth))
        except SkepError as error:
            raise Internal(error.message) from error

    async def _until(
        self, container_id: str, condition: Callable[[ContainerRecord], bool]
    ) -> ContainerRecord:
        """Wait until the record meets the condition; return it. Errors: NoSuchContainer."""
        listener = self._env.events.subscribe()
        try:
            while not condition(record := self._record(container_id)):
                await listener.next()
        finally:
            listener.close()
        return record

    def _record(self, container_id: str) -> ContainerRecord:
        record = self._env.store.find(container_id)
        if record is None:
            raise NoSuchContainer(container_id)
        return record


def _connections(pid: int) -> list[str]:
    """Return the kernel's connection tables for a process's network. Errors: OSError."""
    net = Path(f"/proc/{pid}/net")
    return [each.read_text() for each in (net / "tcp", net / "tcp6") if each.exists()]


def _health(record: ContainerRecord) -> HealthStatus:
    return record.health.status if record.health is not None else HealthStatus.STARTING


def _ports(record: ContainerRecord) -> list[PortConfig]:
    return [
        PortConfig(
            Protocol=port.partition("/")[2],
            TargetPort=int(port.partition("/")[0]),
            PublishedPort=int(host_port or 0),
            PublishMode=PublishMode.HOST,
        )
        for port, bindings in record.ports.items()
        # A port is bound once for each address family.
        for host_port in dict.fromkeys(binding.HostPort for binding in bindings or [])
    ]
