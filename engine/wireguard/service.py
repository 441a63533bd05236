"""The node's WireGuard, as the rest of the daemon uses it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import msgspec
import structlog

from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.ports.network import Firewall, RepairResult
from engine.settings import LiveSettings
from engine.wireguard.core.config import check_config
from engine.wireguard.device import Device, DeviceEnv, remove_device
from engine.wireguard.keys import KeyFiles, PublicKeys
from engine.wireguard.link import INTERFACE, WireGuardLink
from engine.wireguard.state_files import StateFiles
from engine.wireguard.support import check_programs
from skep.api.errors import Internal, InvalidArgument, SkepError, Unsupported
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeerStatus, WireGuardRoute
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)


class WireGuard:
    """One node's keys and interface. It does no work while WireGuard is off.

    `changed` is notified after each change of `keys`, `config`, `mtu`, the peers' statuses or the
    problems. `on_damage` asks the keeper to call `repair`. All errors are `SkepError`s.
    """

    def __init__(
        self, settings: LiveSettings, ruleset: HostRuleset, firewall: Firewall, clock: Clock
    ) -> None:
        self.changed = Notifier()
        self.keys = PublicKeys()
        self.config: WireGuardConfig | None = None  # the last one, also of the previous daemon
        self.on_damage: Callable[[], None] = lambda: None
        directory = settings.current.data_root / "wireguard"
        self._env = DeviceEnv(
            settings=settings,
            clock=clock,
            ruleset=ruleset,
            firewall=firewall,
            link=WireGuardLink(settings.current),
            key_files=KeyFiles(directory),
            state_files=StateFiles(directory),
            lock=asyncio.Lock(),
            on_change=self.changed.notify,
            on_damage=lambda: self.on_damage(),  # noqa: PLW0108  (it is replaced later)
            get_peer_port=lambda: self._peer_port,
        )
        self._peer_port = settings.current.image_peer_port
        self._device: Device | None = None
        self._saved: WireGuardConfig | None = None
        self._error = ""

    @property
    def interface(self) -> str:
        """The interface's name; "" while WireGuard is off."""
        return "" if self.config is None else self._env.link.name

    @property
    def mtu(self) -> int:
        """The size of the largest packet that fits the paths to all peers; 0 while it is off."""
        return 0 if self._device is None else self._device.mtu

    @property
    def implementation(self) -> str:
        """Either "kernel" or "wireguard-go"; "" without an interface."""
        return self._env.link.implementation

    def list_peers(self) -> tuple[WireGuardPeerStatus, ...]:
        """Return the status of each valid peer. A peer is unreachable until it has answered."""
        statuses = () if self._device is None else self._device.statuses
        if not self._error:
            return statuses
        route = WireGuardRoute.UNREACHABLE
        return tuple(WireGuardPeerStatus(NodeID=status.NodeID, Route=route) for status in statuses)

    def list_problems(self) -> list[NodeProblem]:
        """Return the current problems, without any I/O."""
        problems = [
            NodeProblem(reason="wireguard-invalid-peer", message=fault, is_error=False)
            for fault in (() if self._device is None else self._device.faults)
        ]
        if self._error:
            problems.append(NodeProblem(reason="wireguard-failed", message=self._error))
        return problems

    def set_peer_port(self, port: int) -> None:
        """Let the peers connect to this port, which differs from the setting if that was taken."""
        old_port, self._peer_port = self._peer_port, port
        if port != old_port and self.config is not None:
            self.on_damage()

    async def check_support(self) -> None:
        """Check that this node could create an interface, and change nothing.

        Errors:  Unsupported, with the remedy.
        """
        self._refuse_rootless()
        await asyncio.to_thread(check_programs)

    async def restore(self, *, holds_peers: bool = False) -> None:
        """At startup, adopt or recreate the interface if WireGuard is on. It never fails.

        holds_peers:  leave the peers out until the next `apply`. They send a key's traffic to the
                      machine that has used it last, which must not be a clone.
        """
        try:
            self.config = self._saved = await asyncio.to_thread(self._env.state_files.load_config)
            if self.config is not None:
                check_config(self.config)
                if holds_peers:
                    self.config = msgspec.structs.replace(self.config, Peers=())
        except (OSError, msgspec.DecodeError, UnicodeError, InvalidArgument) as error:
            log.warning("wireguard.config_unreadable", error=str(error))
            # WireGuard was on, so the tunnels must not fall back to cleartext.
            self.config = WireGuardConfig(Address="")
        if (await self.repair()).failed:
            self.on_damage()

    async def repair(self) -> RepairResult:
        """Restore the interface, its addresses, its routes and its peers."""
        async with self._env.lock:
            try:
                return RepairResult(await self._ensure())
            except SkepError as error:
                return RepairResult(failed={INTERFACE: error.message})

    async def load_keys(self) -> PublicKeys:
        """Return the public keys; the first call creates the node's key.

        Errors:  Unsupported if this node cannot use WireGuard, with the remedy.
        """
        async with self._env.lock:
            return await self._update_keys("load the WireGuard key", self._env.key_files.load)

    async def prepare_next_key(self) -> PublicKeys:
        """Create the next key, unless it exists. It survives a restart."""
        prepare = self._env.key_files.prepare_next
        async with self._env.lock:
            return await self._update_keys("create the next WireGuard key", prepare)

    async def commit_next_key(self, public_key: str) -> PublicKeys:
        """Start to use the next key, which all peers must have. Idempotent.

        Errors:  Conflict if `public_key` is neither the next key nor the current one.
        """
        async with self._env.lock:
            old = self.keys
            await self._update_keys(
                "replace the WireGuard key", lambda: self._env.key_files.commit_next(public_key)
            )
            if self._device is not None and self.keys.current != old.current:
                await self._device.announce_next_key()
                await self._ensure_or_retry()
            return self.keys

    async def apply(self, config: WireGuardConfig) -> None:
        """Save a configuration, and return when the interface is up and has exactly these peers.

        After an error the configuration stays in force, and the keeper keeps trying.
        Errors:  also InvalidArgument, and Unsupported on a rootless node; these change nothing.
        """
        self._refuse_rootless()
        check_config(config)
        async with self._env.lock:
            self.config = config
            try:
                if config != self._saved:
                    with translate_errors("save the WireGuard configuration"):
                        await finish_in_thread(self._env.state_files.save_config, config)
                    self._saved = config
            finally:  # a full disk must not keep a removed peer in
                await self._ensure_or_retry()

    async def remove(self) -> None:
        """Remove the interface with its routes and rules, the configuration and the keys."""
        env = self._env
        async with env.lock:
            await self.close()
            # The files go last, so that a daemon that dies now leaves nothing that is unowned.
            if self.config is not None and not env.settings.current.is_rootless:
                table = env.settings.current.firewall_table
                await remove_device(env.link, env.firewall, env.ruleset, table)
            with translate_errors("remove the WireGuard keys"):
                await finish_in_thread(env.state_files.remove_directory)
            self.keys, self.config, self._saved, self._error = PublicKeys(), None, None, ""
        self.changed.notify()

    async def close(self) -> None:
        """Stop all background work. The interface keeps carrying traffic."""
        device, self._device = self._device, None
        if device is not None:
            await device.close()

    async def _ensure_or_retry(self) -> None:
        try:
            await self._ensure()
        except BaseException:
            self.on_damage()
            raise

    async def _ensure(self) -> list[str]:
        """Make the host match the configuration, and list the parts that were missing."""
        if self.config is None:
            return []
        try:
            self._refuse_rootless()
            restored = await finish_in_thread(self._env.link.guard)
            restored += await self._ensure_device(self.config)
            self._error = ""
        except SkepError as error:
            self._error = error.message
            raise
        finally:
            self.changed.notify()
        return restored

    async def _ensure_device(self, config: WireGuardConfig) -> list[str]:
        env = self._env
        if not config.Address:
            raise Internal(
                f"{env.state_files.config_path} is damaged: the node has no WireGuard peers "
                "until it reaches a manager"
            )
        if not self.keys.current:
            await self._update_keys("load the WireGuard key", env.key_files.load)
        if self._device is None:
            self._device = Device(env, await asyncio.to_thread(env.state_files.load_paths))
        return await self._device.ensure(config, self.keys.current)

    async def _update_keys(self, action: str, work: Callable[[], PublicKeys]) -> PublicKeys:
        def run_and_record() -> None:  # a cancelled caller must not leave `keys` outdated
            self.keys = work()

        self._refuse_rootless()
        with translate_errors(action):
            await finish_in_thread(run_and_record)
        self.changed.notify()
        return self.keys

    def _refuse_rootless(self) -> None:
        if self._env.settings.current.is_rootless:
            raise Unsupported(
                "a rootless daemon cannot create a WireGuard interface on the host: "
                "run this node's daemon as root"
            )
