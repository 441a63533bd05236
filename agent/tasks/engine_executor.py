"""Task executor: run the containers of swarm tasks on the engine, in the daemon's process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec
import structlog
from msgspec.structs import replace

from agent.databases.core.container import add_image_options, apply_recipe
from agent.databases.core.successor import add_release
from agent.executor.core.connections import (
    count_inbound,
)
from agent.executor.core.host_bindings import has_subnets, resolve_subnets
from agent.executor.core.task_files import TaskFileMount
from agent.executor.core.task_to_container import TaskContainer
from agent.executor.interface import ExitStatus, RunningContainer
from agent.health.tasks import PullMonitor
from agent.host.interfaces import list_interfaces
from agent.images.cleanup.collector import ImageCollector
from agent.images.pull import PeerPuller
from agent.tasks.start_queues import StartQueues
from engine.access.tasks import create_admission, select_task_images
from engine.containers.api_socket import remount_limited_socket
from engine.containers.core.health import HealthStatus, build_probe
from engine.containers.core.merge import merge
from engine.containers.create import create
from engine.containers.env import ContainersEnv
from engine.containers.exclusive_mounts import find_write_conflict
from engine.containers.record import ContainerRecord
from engine.containers.remove import remove
from engine.containers.start import start
from engine.containers.stop import send_signal, stop
from engine.containers.task_restart import RestartChannel
from engine.containers.wait import wait
from engine.images.pull import pull
from engine.images.refresh import refresh_tag
from engine.overlay.state import OverlayState
from engine.rootless import host_ports
from engine.runtime.core.mount_points import HiddenFile
from engine.volumes.create import add_labels, recreate_directory
from engine.volumes.inspect import has_volume
from engine.volumes.mount import has_plugin_mounts
from engine.volumes.remove import remove_if_stray
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.effective_config import describe_image
from skep.api.errors import NoSuchContainer, NotFound, NotModified, SkepError
from skep.api.references import parse_normalized
from skep.api.signals import parse_signal
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HostConfig
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.api.types.tasks import OUT_OF_MEMORY
from skep.api.writers import WriteConflict
from skep.process.clock import SystemClock
from skep.process.tasks import wait_first
from skep.registry.credentials import parse_credentials
from skep.registry.session import RegistryActivity

log = structlog.get_logger(__name__)

# Closing a listener resets the connections in its accept queue, so wait up to 1 s for it to empty.
# Accepted connections may stay open indefinitely, so they get only 0.2 s to finish short requests.
_DRAIN_POLL_S = 0.02
_MAX_DRAIN_POLLS, _MAX_POLLS_FOR_ACCEPTED = 50, 10
# Health checks are polled, because a check that does not change the status emits no event.
_CHECK_POLL_S = 0.25


class EngineExecutor:
    """Implements `Executor`. With `peers`, pinned images may come from other nodes.

    `collector` makes room for a pull that has filled the disk.
    """

    def __init__(
        self,
        env: ContainersEnv,
        overlay: OverlayState,
        peers: PeerPuller | None = None,
        collector: ImageCollector | None = None,
    ) -> None:
        self._collector = collector
        self._env = env
        self._peers = peers
        self._overlay = overlay
        self._pulls: dict[str, tuple[asyncio.Task[None], RegistryActivity]] = {}
        self.pull_monitor = PullMonitor(SystemClock())
        self._start_queues = StartQueues(env)

    async def ensure_image(
        self,
        reference: str,
        auth: str,
        owner: str = "",
        confinement: Confinement = Confinement.NONE,
        set_notice: Callable[[str], None] = lambda _notice: None,
    ) -> None:
        """Pull the image if it is missing, or if its tag has changed in the registry.

        Concurrent tasks share one pull. If the registry fails, the local image with that name is
        used. The image's signature is verified here, where the credentials are known.
        """
        await self._env.scopes.wait_until_current()
        images = select_task_images(self._env, owner, confinement)
        scope = "" if images.access is UNRESTRICTED else images.access.default_namespace
        pull_key = f"{reference} {auth} {scope}"
        if pull_key not in self._pulls:
            activity = RegistryActivity()
            fetch = partial(self._pull_or_refresh, reference, auth, owner, confinement)
            pull_task = asyncio.create_task(
                self._collector.guard_pull(images, reference, fetch)
                if self._collector
                else fetch(),
                context=activity.create_context(),
            )
            self._pulls[pull_key] = pull_task, activity
            pull_task.add_done_callback(lambda _: self._pulls.pop(pull_key, None))
        pull_task, activity = self._pulls[pull_key]
        try:
            await wait_first(
                asyncio.shield(pull_task), self.pull_monitor.watch(activity, set_notice)
            )
        except SkepError as error:
            raise NotFound(error.message) from error
        if self._env.trust.is_enabled:
            image = images.store.resolve(reference)
            activity = RegistryActivity()
            check = asyncio.create_task(
                self._env.trust.check(images, reference, image, parse_credentials(auth)),
                context=activity.create_context(),
            )
            await wait_first(check, self.pull_monitor.watch(activity, set_notice))

    def list_image_volumes(self, reference: str, owner: str, confinement: Confinement) -> list[str]:
        """Return the paths of the volumes that an image declares."""
        images = select_task_images(self._env, owner, confinement)
        return [*(images.store.resolve(reference).config.Volumes or ())]

    async def has_path(self, path: str) -> bool:
        """Return whether the source of a bind mount exists on the node."""
        return not await self._env.files.find_missing_paths([path])

    async def has_volume(self, name: str) -> bool:
        """Return whether the node, or one of its plugins, has this volume."""
        return await has_volume(self._env.volumes, name)

    async def recreate_volume_directory(self, name: str) -> None:
        """Give a volume whose directory was lost an empty one."""
        await recreate_directory(self._env.volumes, name)

    def find_volume_labels(self, name: str) -> Mapping[str, str] | None:
        """Return the labels of a volume; None if the node has no record of it."""
        record = self._env.volumes.store.find(name)
        return None if record is None else record.labels or {}

    async def label_volume(self, name: str, labels: Mapping[str, str]) -> None:
        """Add labels to an existing volume."""
        await add_labels(self._env.volumes, name, labels)

    async def remove_stray_volume(self, name: str) -> None:
        """Delete a volume if it has no claim's label, no container and no content."""
        await remove_if_stray(self._env.volumes, name)

    def find(self, name: str) -> str | None:
        """Return the id of the container with this name."""
        try:
            record = self._env.store.resolve(name)
        except SkepError:
            return None
        return record.id if record.name == name else None

    async def create(
        self,
        container: TaskContainer,
        files: Sequence[TaskFileMount],
        secret_env: Mapping[str, str] | None = None,
        secret_env_files: Mapping[str, str] | None = None,
        secret_files: Sequence[str] = (),
    ) -> str:
        """Create the container."""
        await self._env.scopes.wait_until_current()
        if self._env.settings.current.is_rootless:
            reservations, published = self._env.networks.reservations, self._overlay.published_ports
            host_ports.check_ingress_ports(container.ports, reservations, published)
        file_mounts = {file.target: HiddenFile(file.source, file.link) for file in files}
        request = await _with_host_addresses(container.request)
        if container.database is not None:
            image = self._get_image_config(container)
            request = apply_recipe(request, container.database, image)
            if container.loads_with_image_options:
                request = add_image_options(request, container.database, image)
        if container.is_successor:
            request = add_release(request, merge(request, self._get_image_config(container)))
        if container.prefers_init and request.HostConfig and self._may_add_init(container):
            request = replace(request, HostConfig=replace(request.HostConfig, Init=True))
        async with self._start_queues.choose(request.HostConfig or HostConfig()):
            response = await create(
                self._env,
                request,
                container.name,
                file_mounts,
                secret_env=secret_env,
                secret_env_files=secret_env_files,
                secret_files=secret_files,
                is_task=True,
                task_stack=container.stack,
                owner=container.owner,
                admission=create_admission(self._env, container.owner, container.confinement),
            )
        for warning in response.Warnings:
            log.warning("task.container_warning", container=container.name, warning=warning)
        return response.Id

    def _get_image_config(self, container: TaskContainer) -> ContainerConfig:
        images = select_task_images(self._env, container.owner, container.confinement)
        return images.store.resolve(container.request.Image).config

    def _may_add_init(self, container: TaskContainer) -> bool:
        """Return whether the node has an init program, and the container runs no other init."""
        env, request = self._env, container.request
        entrypoint = request.Entrypoint or self._get_image_config(container).Entrypoint
        if entrypoint and entrypoint[0].endswith(("init", "tini")):  # e.g. s6 must be PID 1
            return False
        return bool(env.settings.current.init_path or env.files.find_init_binary())

    async def find_write_conflict(self, container_id: str) -> WriteConflict | None:
        """Return the conflict with another writer that keeps the container from starting."""
        return await find_write_conflict(self._env, self._get_record(container_id))

    def open_restart_channel(self, container_id: str) -> RestartChannel:
        """Receive the next `docker restart` of the container, if its data is guarded."""
        tracked = self._env.tracker.get_or_create(self._get_record(container_id).id)
        tracked.restart_channel = RestartChannel()
        return tracked.restart_channel

    async def start(self, container_id: str) -> None:
        """Start the container."""
        record = self._get_record(container_id)
        # The task's assignment includes the addresses, so the engine must not request any.
        self._overlay.preallocated_ids.add(container_id)
        async with self._start_queues.choose(record.host_config, record.requested_endpoints):
            with suppress(NotModified):
                await start(self._env, container_id, is_agent=True)

    async def remount_socket(self, container_id: str) -> None:
        """Remount the task's restricted API socket in the container, if it is running."""
        record = self._get_record(container_id)
        if record.state.has_process:
            await remount_limited_socket(self._env, record)

    def inspect(self, container_id: str) -> RunningContainer:
        """Return the container's pid and published ports."""
        record = self._get_record(container_id)
        volumes = tuple(mount.volume for mount in record.mounts if mount.volume)
        ports, state = tuple(_list_published_ports(record)), record.state
        has_exited = bool(state.started_ns) and not state.has_process
        image = self._env.images.store.find(record.image_id)
        settings = describe_image(image.config, image.architecture) if image else None
        return RunningContainer(state.pid, ports, volumes, has_exited, settings)

    async def wait_healthy(self, container_id: str) -> bool:
        """Return True once the container is healthy or has exited, False if it is unhealthy."""
        if build_probe(self._get_record(container_id).config) is None:
            return True
        record = await self._wait_until(
            container_id,
            lambda current: (
                _get_health_status(current) is not HealthStatus.STARTING
                or not current.state.is_running
            ),
        )
        return (
            _get_health_status(record) is not HealthStatus.UNHEALTHY or not record.state.is_running
        )

    async def wait_unhealthy(self, container_id: str) -> None:
        """Wait until the container becomes unhealthy."""
        if build_probe(self._get_record(container_id).config) is None:
            # Without a health check, wait until cancelled.
            await asyncio.get_running_loop().create_future()
        await self._wait_until(
            container_id, lambda current: _get_health_status(current) is HealthStatus.UNHEALTHY
        )

    async def wait_next_check(self, container_id: str) -> bool:
        """Wait until a new health check passes; return False if the container exits."""
        since_ns = self._env.clock.now_ns()
        while (record := self._get_record(container_id)).state.has_process:
            results = record.health.results if record.health is not None else []
            if build_probe(record.config) is None or any(
                result.start_ns >= since_ns and result.exit_code == 0 for result in results
            ):
                return True
            await asyncio.sleep(_CHECK_POLL_S)
        return False

    async def signal(self, container_id: str, signal: str) -> None:
        """Send a signal to the container's main process, if it is running."""
        await send_signal(self._env, container_id, parse_signal(signal))

    async def wait_exit(self, container_id: str) -> ExitStatus:
        """Wait until the container exits, and return its status."""
        response = await wait(self._env, container_id)()
        # Wait until plugin volumes are detached: a replacement task on another node may need them.
        if has_plugin_mounts(self._env.volumes, container_id) and (
            teardown := self._env.tracker.get_or_create(container_id).teardown
        ):
            await asyncio.wait([teardown])
        if isinstance(response.Error, msgspec.Struct):
            return ExitStatus(response.StatusCode, response.Error.Message)
        record = self._env.store.find(container_id)
        was_oom_killed = record is not None and record.state.oom_killed
        was_interrupted = record is not None and record.stopped_by_user and not response.StatusCode
        error = OUT_OF_MEMORY if was_oom_killed else ""
        return ExitStatus(response.StatusCode, error, was_interrupted)

    async def wait_drained(self, container_id: str, grace_s: float) -> None:
        """Wait briefly until pending connections are accepted and short requests have finished."""
        pid = self._get_record(container_id).state.pid
        await asyncio.sleep(grace_s)
        for poll in range(_MAX_DRAIN_POLLS):
            # Sleep first: connections may still arrive that were opened just before the last
            # node removed the task from load balancing.
            await asyncio.sleep(_DRAIN_POLL_S)
            try:
                inbound = count_inbound(*await asyncio.to_thread(_read_tcp_tables, pid))
            except OSError:
                return
            if not inbound.waiting and (not inbound.accepted or poll >= _MAX_POLLS_FOR_ACCEPTED):
                return

    async def stop(self, container_id: str) -> None:
        """Stop the container, and kill it after its grace period."""
        with suppress(NotModified):
            await stop(self._env, container_id)

    async def remove(self, container_id: str, *, keeps_volumes: bool = False) -> None:
        """Remove the container, and by default its anonymous volumes."""
        with suppress(NoSuchContainer):
            await remove(self._env, container_id, force=True, volumes=not keeps_volumes)
        self._overlay.preallocated_ids.discard(container_id)

    async def _pull_or_refresh(
        self, reference: str, auth: str, owner: str, confinement: Confinement
    ) -> None:
        images = select_task_images(self._env, owner, confinement)
        try:
            images.store.resolve(reference)
        except NotFound:
            parsed, credentials = parse_normalized(reference), parse_credentials(auth)
            if parsed.digest and self._peers is not None:
                grant = ImageGrant(
                    Repository=parsed.name,
                    Digest=parsed.digest,
                    Owner=owner,
                    Confinement=confinement,
                )
                await self._peers.pull(grant, credentials)
            else:
                await pull(images, str(parsed.with_default_tag()), parsed.digest, "", credentials)
            return
        try:
            await refresh_tag(images, reference, parse_credentials(auth))
        except SkepError as error:
            log.warning("task.image_not_refreshed", image=reference, error=error.message)

    async def _wait_until(
        self, container_id: str, condition: Callable[[ContainerRecord], bool]
    ) -> ContainerRecord:
        """Wait until the record meets the condition; return it. Errors: NoSuchContainer."""
        subscription = self._env.events.subscribe(UNRESTRICTED)
        try:
            while not condition(record := self._get_record(container_id)):
                await subscription.next()
        finally:
            subscription.close()
        return record

    def _get_record(self, container_id: str) -> ContainerRecord:
        record = self._env.store.find(container_id)
        if record is None:
            raise NoSuchContainer(container_id)
        return record


def _read_tcp_tables(pid: int) -> list[str]:
    """Return /proc/PID/net/tcp and tcp6 of a process's network namespace. Errors: OSError."""
    net_dir = Path(f"/proc/{pid}/net")
    return [path.read_text() for path in (net_dir / "tcp", net_dir / "tcp6") if path.exists()]


async def _with_host_addresses(request: ContainerCreateRequest) -> ContainerCreateRequest:
    """Replace the subnets in the request's port bindings with this host's matching addresses."""
    config = request.HostConfig
    if not config or not config.PortBindings or not has_subnets(config.PortBindings):
        return request
    addresses = [address for link in await list_interfaces() for address in link.addresses]
    bindings = resolve_subnets(config.PortBindings, addresses)
    return replace(request, HostConfig=replace(config, PortBindings=bindings))


def _get_health_status(record: ContainerRecord) -> HealthStatus:
    return record.health.status if record.health is not None else HealthStatus.STARTING


def _list_published_ports(record: ContainerRecord) -> list[PortConfig]:
    return [
        PortConfig(
            Protocol=port.partition("/")[2],
            TargetPort=int(port.partition("/")[0]),
            PublishedPort=int(host_port or 0),
            PublishMode=PublishMode.HOST,
        )
        for port, bindings in record.ports.items()
        # Deduplicate, since a port is bound once for each address family.
        for host_port in dict.fromkeys(binding.HostPort for binding in bindings or [])
    ]
