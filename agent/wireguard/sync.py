"""Keep the node's WireGuard interface, keys and overlay tunnels as the leader orders them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Final, Never

import structlog
from msgspec.structs import replace

from agent.link.link import Link
from agent.wireguard.core.updates import (
    add_routes,
    build_config,
    describe_unreachable,
    merge_update,
)
from agent.wireguard.device import WireGuardDevice
from protos import calls
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPhase
from skep.api.types.networking.wireguard_sync import (
    WireGuardReport,
    WireGuardUpdate,
    WireGuardWatchRequest,
)
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.supervisor import Loop, Loops
from skep.process.tasks import run_to_completion, wait_first

log = structlog.get_logger(__name__)


_BACKOFF: Final = Backoff(initial_s=0.5, max_s=5.0, jitter=0)
# Every node reports each join, so the nodes of a large cluster collect changes for longer.
_REPORT_DELAY_PER_PEER_S: Final = 0.005


class WireGuardSync:
    """Follows the leader while the session messages say that the cluster has WireGuard.

    Without a session nothing changes: the interface keeps its last configuration.
    set_traffic:  makes the overlays and the port for peers follow a configuration's phase.
    """

    def __init__(
        self,
        device: WireGuardDevice,
        set_traffic: Callable[[WireGuardConfig | None], Awaitable[None]],
        clock: Clock,
        get_node_id: Callable[[], str],
    ) -> None:
        self._device = device
        self._set_traffic = set_traffic
        self._clock = clock
        self._get_node_id = get_node_id
        self._changed = Notifier()
        self._is_enabled = False
        self._state: WireGuardUpdate | None = None  # all updates so far, merged
        self._config: WireGuardConfig | None = None  # the one that the traffic follows
        self._applied_version = 0
        self._error = ""

    @property
    def is_configured(self) -> bool:
        """Whether the interface has a configuration, from this daemon or an earlier one."""
        return self._device.config is not None

    def set_enabled(self, *, is_enabled: bool) -> None:
        """Record whether the cluster has WireGuard."""
        if is_enabled != self._is_enabled:
            self._is_enabled = is_enabled
            self._changed.notify()

    def list_problems(self) -> list[NodeProblem]:
        """Return the reason why the last update failed, unless the interface reports a fault."""
        if not self._error or any(problem.is_error for problem in self._device.list_problems()):
            return []
        return [NodeProblem(reason="wireguard-failed", message=self._error)]

    def list_unreachable_peers(self, reported_ids: Collection[str]) -> list[NodeProblem]:
        """Return a warning for `skep doctor`, without the peers that another problem names."""
        if (config := self._device.config) is None or self._error:
            return []
        peer_ids = self._build_report().UnreachablePeers
        is_probed = config.Phase.carries_traffic
        return describe_unreachable(config, peer_ids - {*reported_ids} if is_probed else peer_ids)

    def hold_back(self, loops: Loops) -> Loops:
        """Delay the overlays' loops of a new session until the node knows the cluster's phase.

        Otherwise a node that joins, or has missed the switch, would begin to send in the clear.
        """
        if not self._is_enabled or (self._config and self._config.Phase.carries_traffic):
            return loops
        self._applied_version, self._config = 0, None

        async def run_later(loop: Loop) -> None:
            await self._changed.wait_for(lambda: self._config is not None or not self._is_enabled)
            await loop()

        return {name: partial(run_later, loop) for name, loop in loops.items()}

    async def run(self, link: Link) -> Never:
        """Follow the leader while the session lasts. Errors: those of the link."""
        while True:
            if self._is_enabled:
                follow = self._follow(link)
                await wait_first(follow, self._changed.wait_for(lambda: not self._is_enabled))
            else:
                await self._remove()
                await self._changed.wait_for(lambda: self._is_enabled)

    async def _follow(self, link: Link) -> None:
        self._applied_version, received = 0, asyncio.Event()
        digest = b"" if self._state is None else self._state.Digest
        request = WireGuardWatchRequest(
            SessionID=link.session_id, Digest=digest, IsRelayed=link.is_relayed
        )

        async def receive() -> None:
            async for update in link.watch(calls.WATCH_WIREGUARD, request):
                self._state = merge_update(self._state, update)
                received.set()

        is_tried = asyncio.Event()
        await wait_first(
            receive(),
            self._apply_updates(received, is_tried),
            self._send_reports(link, is_tried),
        )

    async def _apply_updates(self, received: asyncio.Event, is_tried: asyncio.Event) -> Never:
        failures = 0
        while True:
            if failures:
                await wait_first(received.wait(), self._clock.sleep(_BACKOFF.delay_s(failures)))
            else:
                await received.wait()
            received.clear()
            state, failures = self._state, failures + 1
            config = None if state is None else build_config(state, self._get_node_id())
            # Only a session message turns WireGuard off: the stream may lag behind it.
            if state is None or config is None or config.Phase is WireGuardPhase.OFF:
                failures = 0
                continue
            # The end of a session must not leave the tunnels half moved.
            self._set_error(await run_to_completion(self._apply(state, config)))
            failures = failures if self._error else 0
            is_tried.set()
            self._changed.notify()

    async def _apply(self, state: WireGuardUpdate, config: WireGuardConfig) -> str:
        """Apply an update as far as possible; return the first error."""
        errors = []
        try:
            await self._device.apply(config)
            await self._rotate_key(state)
        except SkepError as error:
            errors.append(error.message)
        try:
            # Also without an interface: the traffic then stops, instead of leaving in the clear.
            await self._set_traffic(config)
        except SkepError as error:
            errors.append(error.message)
        else:
            self._applied_version = state.Version
        self._config = config
        return next(iter(errors), "")

    async def _rotate_key(self, state: WireGuardUpdate) -> None:
        keys = self._device.keys if self._device.keys.current else await self._device.load_keys()
        # A later update may have withdrawn the approval, because a peer's daemon has gone.
        if keys.next and self._state is not None and keys.next == self._state.ApprovedKey:
            await self._device.commit_next_key(keys.next)
            log.info("wireguard.key_rotated")
        elif not keys.next and keys.current == state.RetiredKey:
            await self._device.prepare_next_key()

    async def _send_reports(self, link: Link, is_tried: asyncio.Event) -> Never:
        await is_tried.wait()

        def build() -> WireGuardReport:
            return replace(self._build_report(), SessionID=link.session_id)

        async def fetch() -> WireGuardReport:
            return build()

        async def wait_for_change(sent: WireGuardReport) -> None:
            await self._wait_until(lambda: build() != sent)
            delay_s = _REPORT_DELAY_PER_PEER_S * len(self._config.Peers if self._config else ())
            # Peers wait for a new key, so it is reported at once.
            keys = sent.PublicKey, sent.NextPublicKey
            await wait_first(
                self._clock.sleep(delay_s), self._wait_until(lambda: self._device.keys != keys)
            )

        await link.report(calls.REPORT_WIREGUARD, fetch, wait_for_change)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        await wait_first(
            self._changed.wait_for(condition), self._device.changed.wait_for(condition)
        )

    def _build_report(self) -> WireGuardReport:
        device = self._device
        faults = (problem.message for problem in device.list_problems() if problem.is_error)
        report = WireGuardReport(
            Version=self._applied_version,
            PublicKey=device.keys.current,
            NextPublicKey=device.keys.next,
            Implementation=device.implementation,
            Error=self._error or next(faults, ""),
        )
        return add_routes(report, device.config, device.list_peers())

    async def _remove(self) -> None:
        """Remove the interface, if there is one, after the traffic has left it."""
        failures = 0
        while not self._is_enabled and (self._config or self._device.config or failures):
            try:
                await self._set_traffic(None)
                await self._device.remove()
            except SkepError as error:
                failures += 1
                self._set_error(f"WireGuard is off, but was not removed: {error.message}")
                await self._clock.sleep(_BACKOFF.delay_s(failures))
            else:
                self._state, self._config, self._error, failures = None, None, "", 0

    def _set_error(self, message: str) -> None:
        if message and message != self._error:
            log.warning("wireguard.not_applied", error=message)
        self._error = message
