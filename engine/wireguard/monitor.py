"""The loop that pings the peers, and keeps the interface's peers as `PeerTable` decides."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Never

import structlog

from engine.wireguard.core.peers import PeerTable
from engine.wireguard.core.probes import Probe, ProbeKind
from engine.wireguard.core.wg_format import (
    DeviceState,
    PeerChange,
    RemovePeer,
    format_changes,
    parse_dump,
)
from engine.wireguard.handover import KeyHandover
from engine.wireguard.keys import KeyFiles
from engine.wireguard.sockets import ProbeSocket, check_port_is_free
from engine.wireguard.tools import run_wg
from skep.api.errors import SkepError
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_BATCH_SIZE: Final = 1000  # a batch is one argument of a shell, which may have 128 KiB
_MIN_PAUSE_S: Final = 0.005
_FAILURE_PAUSE_S: Final = 0.5
_KEY_NOTICES, _KEY_NOTICE_PAUSE_S = 2, 0.03


class PeerMonitor:
    """Runs a `PeerTable` on an interface. Callers of `sync` must hold the lock of `run`.

    Its time advances only while it sleeps, so a stalled daemon makes no ping overdue.
    """

    def __init__(self, interface: str, table: PeerTable, key_files: KeyFiles, clock: Clock) -> None:
        self.table = table
        self.handover = KeyHandover(interface)
        self.public_key, self.port = "", 0
        self.on_synced: Callable[[], None] = lambda: None
        self.on_mtu_reply: Callable[[Probe], None] = lambda _: None
        self._interface = interface
        self._key_files = key_files
        self._clock = clock
        self._socket: ProbeSocket | None = None
        self._wake = asyncio.Event()
        self._now_s = self._limit_s = 0.0  # the table's time, and how far it may advance
        self._clock_s = 0.0

    def listen(self, address: str) -> None:
        """Ping from this address of the interface. Errors: OSError."""
        if self._socket is None or self._socket.address != address:
            self.close()
            self._socket = ProbeSocket(address, self._receive)

    def close(self) -> None:
        """Close the socket."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def send(self, probes: Iterable[Probe]) -> None:
        """Send pings."""
        if self._socket is not None:
            self._socket.send(probes)

    async def announce_next_key(self) -> None:
        """Tell the peers, on the old sessions, to watch for a handshake with the next key."""
        for _ in range(_KEY_NOTICES):
            self.send(self.table.list_key_notices())
            await self._clock.sleep(_KEY_NOTICE_PAUSE_S)

    async def sync(self, *, has_lost_sessions: bool = False) -> None:
        """Read the interface, and correct its key, port and peers. Errors: SkepError, OSError."""
        self._advance_time()
        self._limit_s = self._now_s
        self._wake.clear()
        device = parse_dump(await finish_in_thread(run_wg, "show", self._interface, "dump"))
        is_current = (device.public_key, device.port) == (self.public_key, self.port)
        if needs_reset := has_lost_sessions or not is_current:
            self.table.restart(self._now_s)
        if self._socket is not None:
            self._socket.read()
        # A ping that has arrived meanwhile may have moved an endpoint since it was read.
        is_outdated = self._wake.is_set()
        entries = {} if needs_reset else device.peers
        changes = self.table.step(entries, self._now_s, is_outdated=is_outdated)
        if needs_reset:
            await finish_in_thread(self._reset_device, device, changes)
        elif changes:
            await finish_in_thread(self._change_peers, changes)
        self.send(self.table.take_pings(self._now_s))
        if (next_keys := self.table.map_next_keys()) != self.handover.next_keys:
            await finish_in_thread(self.handover.update, next_keys)
        self._wake.set()
        self.on_synced()

    async def run(self, lock: asyncio.Lock, on_failure: Callable[[], None]) -> Never:
        """Do the work that is due, forever. `on_failure` asks for a repair of the interface."""
        while True:
            await self._sleep_until(min(self.table.read_due_s, self.table.ping_due_s))
            try:
                async with lock:
                    if self.table.read_due_s <= self._now_s:
                        await self.sync()
                    else:
                        self.send(self.table.take_pings(self._now_s))
            except Exception as error:
                if not isinstance(error, SkepError | OSError):
                    log.exception("wireguard.monitor_crashed")
                on_failure()
                await self._clock.sleep(_FAILURE_PAUSE_S)

    async def _sleep_until(self, due_s: float) -> None:
        self._clock_s, self._limit_s = self._clock.now_s(), max(due_s, self._now_s + _MIN_PAUSE_S)
        self._wake.clear()
        try:
            async with asyncio.timeout(self._limit_s - self._now_s):
                await self._clock.sleep(_MIN_PAUSE_S)
                await self._wake.wait()
        except TimeoutError:
            self._now_s = self._limit_s
        self._advance_time()
        if self._socket is not None:
            self._socket.read()

    def _advance_time(self) -> None:
        before_s, self._clock_s = self._clock_s, self._clock.now_s()
        self._now_s = min(self._now_s + self._clock_s - before_s, self._limit_s)

    def _receive(self, probe: Probe) -> None:
        self._advance_time()
        if probe.kind is ProbeKind.MTU:
            self.on_mtu_reply(probe)
        elif self.table.receive(probe, self._now_s):
            self._wake.set()

    def _reset_device(self, device: DeviceState, changes: Sequence[PeerChange]) -> None:
        if device.port != self.port:
            check_port_is_free(self.port)
        # The peers go first. Traffic would otherwise start a handshake with the new key just before
        # the next step's, and a peer ignores the second of two handshakes within 20 ms.
        keys = list(device.peers)
        batches = (keys[start : start + _BATCH_SIZE] for start in range(0, len(keys), _BATCH_SIZE))
        removals = [("set", self._interface, *format_changes(map(RemovePeer, b))) for b in batches]
        settings = ("listen-port", str(self.port), "private-key", "/dev/stdin")
        key = self._key_files.read_private_key()
        run_wg(
            "set", self._interface, *settings, *format_changes(changes), stdin=key, first=removals
        )

    def _change_peers(self, changes: Sequence[PeerChange]) -> None:
        run_wg("set", self._interface, *format_changes(changes))
