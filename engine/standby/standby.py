"""Sync resolver sockets and DNS snapshots to the holder, a process that outlives the daemon.

While the daemon is down, the holder runs the standby server, which answers DNS queries. A holder
runs as long as a container or the gateway is on a swarm network, and holds the sockets of all the
node's resolvers. Otherwise it runs only between a graceful stop of the daemon and its next start.
"""

from __future__ import annotations

import asyncio
import os
import socket
import time
from pathlib import Path
from typing import Final, Never

import structlog

from engine.adapters.worker_launcher import find_package_path, worker_command
from engine.networks.adapters.dns_server import DnsServers
from engine.networks.env import NetworksEnv
from engine.networks.record import SWARM, SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX, INGRESS_SANDBOX
from engine.standby import link, messages
from engine.standby.snapshot import ResolverSnapshot, StandbySnapshot, write_snapshot
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import cancel, finish_in_thread, run_to_completion

log = structlog.get_logger(__name__)

SOCKET: Final = "standby.sock"
_RETRY_BACKOFF: Final = Backoff(initial_s=0.2, max_s=30.0)
# Each snapshot contains all names and is costly to build. Pause between snapshots, so that they
# take at most a tenth of the daemon's time.
_MIN_PAUSE_S: Final = 0.05
_PAUSE_FACTOR: Final = 10
_MAX_PAUSE_S: Final = 1.0
_DRAIN_TIMEOUT_S: Final = 1.0


def build_server_command() -> list[str]:
    """Return the command line with which the holder starts the standby server."""
    return worker_command("standby-server", find_package_path("msgspec", "structlog"))


class Standby:
    """Manages the holder process and keeps its state up to date.

    Call `adopt` before the sandboxes are restored, and `start` afterwards.
    """

    def __init__(
        self, env: NetworksEnv, servers: DnsServers, gateway_directory: Path, clock: Clock
    ) -> None:
        self._env = env
        self._servers = servers
        self._gateway_directory = gateway_directory
        self._clock = clock
        self._path = env.settings.current.exec_root.absolute() / SOCKET
        self._connection: socket.socket | None = None
        # The holder's namespaces by path, each with its resolver's sockets, if they are known.
        self._held: dict[str, tuple[socket.socket, ...] | None] = {}
        self._is_handshake_done = False
        self._snapshot_cpu_s = 0.0  # the CPU time of the last snapshot
        self._changed = asyncio.Event()
        self._task: asyncio.Task[Never] | None = None

    async def adopt(self) -> None:
        """Take over the sockets and the swarm's DNS entries from the holder, if there is one.

        No queued query is lost, and names resolve even before the overlay state is restored.
        """
        adopted = await finish_in_thread(link.adopt_holder, self._path)
        if adopted is None:
            return
        self._connection, inherited_state = adopted
        self._held = dict.fromkeys(inherited_state.inodes)
        self._servers.inherited = inherited_state.sockets
        self._env.store.dns.restore_overlay_entries(inherited_state.snapshot.entries)

    def start(self) -> None:
        """Take over from the standby server, and start syncing changes to the holder."""
        self._servers.close_inherited()
        self._env.store.dns.on_change = self._servers.on_change = self._changed.set
        self._changed.set()
        self._task = asyncio.create_task(self._run(), name="standby")

    async def close(self) -> None:
        """Hand the running containers' resolvers to the holder; let it exit if there are none."""
        try:
            if self._task is not None:
                await cancel(self._task)
                await self._synchronize(is_needed=bool(self._list_namespaces()))
        except OSError as error:
            log.warning("standby.not_started", reason=str(error))
        finally:
            self._disconnect()
        await self._servers.drain(_DRAIN_TIMEOUT_S)

    async def _run(self) -> Never:
        failures = 0
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                is_needed = any(map(self._is_on_swarm_network, self._env.store.all_sandboxes()))
                await self._synchronize(is_needed=is_needed)
            except OSError as error:
                log.warning("standby.not_started", reason=str(error))
                self._stop_holder()
                failures += 1
                await self._clock.sleep(_RETRY_BACKOFF.delay_s(failures, 0))
                self._changed.set()
            else:
                failures = 0
                pause_s = _PAUSE_FACTOR * self._snapshot_cpu_s
                await self._clock.sleep(min(max(pause_s, _MIN_PAUSE_S), _MAX_PAUSE_S))

    def _is_on_swarm_network(self, sandbox: SandboxRecord) -> bool:
        networks = (self._env.store.find(endpoint.network_id) for endpoint in sandbox.endpoints)
        return sandbox.container_id != INGRESS_SANDBOX and any(
            network is not None and network.scope == SWARM for network in networks
        )

    async def _synchronize(self, *, is_needed: bool) -> None:
        if not is_needed:
            self._stop_holder()
            return
        if self._connection is None:
            await run_to_completion(self._start_holder())
        connection = self._connection
        assert connection is not None
        await self._send_snapshot(connection)
        await self._send_namespaces(connection)
        if not self._is_handshake_done:
            await link.send_message(connection, [messages.COMMAND, *build_server_command()])
            await link.send_message(connection, [messages.PONG])
            asyncio.get_running_loop().add_reader(connection, self._on_holder_message, connection)
            self._is_handshake_done = True

    async def _start_holder(self) -> None:
        cgroup = self._env.settings.current.monitor_cgroup
        self._connection = await finish_in_thread(link.start_holder, self._path, cgroup)

    async def _send_snapshot(self, connection: socket.socket) -> None:
        store, links = self._env.store, self._env.links
        started_s = time.thread_time()
        resolvers = {
            links.namespace_path(sandbox.container_id): ResolverSnapshot(
                store.view(sandbox.container_id), tuple(sandbox.nameservers)
            )
            for sandbox in store.all_sandboxes()
        }
        # Encode inline: encoding holds the GIL, so a thread would not unblock the event loop.
        descriptor = write_snapshot(
            StandbySnapshot(
                resolvers=resolvers,
                entries=store.dns.get_entries(),
                gateway_directory=str(self._gateway_directory.absolute()),
            )
        )
        self._snapshot_cpu_s = time.thread_time() - started_s
        try:
            await link.send_message(connection, [messages.SNAPSHOT], (descriptor,))
        finally:
            os.close(descriptor)

    async def _send_namespaces(self, connection: socket.socket) -> None:
        namespaces = self._list_namespaces()
        for path in self._held.keys() - namespaces.keys():
            await link.send_message(connection, [messages.DROP, path])
            del self._held[path]
        for path, sockets in namespaces.items():
            if self._held.get(path) == sockets:
                continue
            descriptors = tuple(sock.fileno() for sock in sockets)
            if -1 not in descriptors:  # -1 means that the sandbox has since closed
                fields = [messages.HOLD, path, messages.read_inode(path)]
                await link.send_message(connection, fields, descriptors)
                self._held[path] = sockets

    def _list_namespaces(self) -> dict[str, tuple[socket.socket, ...]]:
        """Return the namespaces to hold by path, each with its resolver's sockets."""
        sockets = self._servers.list_sockets()
        gateway = self._env.store.sandbox(GATEWAY_SANDBOX)
        if gateway is not None and self._is_on_swarm_network(gateway):
            sockets[GATEWAY_SANDBOX] = ()
        return {self._env.links.namespace_path(key): pair for key, pair in sockets.items()}

    def _on_holder_message(self, connection: socket.socket) -> None:
        try:
            fields, descriptors = messages.receive(connection)
            messages.close_descriptors(descriptors)
            if fields[0] == messages.PING:
                messages.send(connection, [messages.PONG])
        except OSError as error:
            # Resynchronize. If the holder is gone, sending fails and a new holder is started;
            # otherwise the repeated handshake delivers the pong that it is waiting for.
            log.info("standby.lost", reason=str(error))
            asyncio.get_running_loop().remove_reader(connection)
            self._is_handshake_done = False
            self._changed.set()

    def _stop_holder(self) -> None:
        if self._connection is not None:
            link.unlink_holder_socket(self._path)
            self._disconnect()

    def _disconnect(self) -> None:
        if self._connection is not None:
            asyncio.get_running_loop().remove_reader(self._connection)
            self._connection.close()
        self._connection, self._held, self._is_handshake_done = None, {}, False
