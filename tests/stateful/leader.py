"""The leading manager: the real store and loops, over a log that commits after a short delay."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

from manager.access import feature as access
from manager.allocator import feature as allocator
from manager.autoscale import feature as autoscale
from manager.autoscale.loop import AutoscaleLoop
from manager.data.backups.loop import BackupLoop
from manager.data.drivers import create_drivers
from manager.data.operations.loop import OperationLoop
from manager.dispatcher import feature as dispatcher
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.loop import DispatchLoop
from manager.dispatcher.overlays import OverlayLoop
from manager.feature import ManagerFeature
from manager.features import start_term
from manager.health import feature as health
from manager.loops.term import Term
from manager.orchestrator import feature as orchestrator
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts import feature as rollouts
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.rollouts.collector import RolloutCollector
from manager.runs import feature as runs
from manager.runs.loop import OneOffLoop
from manager.scheduler import feature as scheduler
from manager.scheduler.feature import LocalDigests
from manager.secrets import feature as secrets
from manager.secrets.feature import SecretClients
from manager.stacks import feature as stacks
from manager.state.replicated_store import ReplicatedStore
from tests.fakes.features_env import create_features_env
from tests.fakes.metrics_provider import FakeMetricsProvider
from tests.fakes.proposer import FakeProposer
from tests.fakes.small_cluster import SmallCluster
from tests.fakes.tunnels import FakeTunnels
from tests.fakes.vault import FakeVault
from tests.stateful.virtual_time import VirtualLoop

_COMMIT_S = 0.002
_FEATURES = [
    module.FEATURE
    for module in (
        dispatcher,
        access,
        runs,
        secrets,
        health,
        orchestrator,
        allocator,
        scheduler,
        rollouts,
        autoscale,
        stacks,
    )
]


class SlowLog(FakeProposer):
    """Commits after a delay, so that loops, agents and clients act on outdated views."""

    on_commit: Callable[[], None] = staticmethod(lambda: None)

    async def propose(self, data: bytes) -> int:
        await asyncio.sleep(_COMMIT_S)
        index = await super().propose(data)
        self.on_commit()
        return index


class Leader(SmallCluster):
    """A manager for one term of leadership. A loop that fails is not restarted: see `check`."""

    def __init__(self, clock: VirtualLoop) -> None:
        super().__init__()
        self.clock = clock
        self.do_hosts_answer = False  # whether a node that is cut off has lost only its daemon
        self.store = ReplicatedStore(clock.now_ns)
        self.log = SlowLog(self.store.apply)
        self.env = replace(self.env, store=self.store)
        self.metrics = FakeMetricsProvider(backlog=20)
        self.vault = FakeVault()
        self.is_local_digest: Callable[[str], bool] = lambda _: False
        self.tunnels = FakeTunnels()
        self._snapshot: tuple[list[bytes], int] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._spawn(self.store.run(self.log))

    def lead(self) -> None:
        """Start the loops."""
        store, clock = self.store, self.clock
        env = create_features_env(
            store,
            clock,
            unreachable_managers=tuple,
            is_host_up=self.is_host_up,
            metrics_provider=self.metrics,
            open_stream=self.tunnels.open,
            create_secret_clients=lambda *_: {"vault": self.vault},
        )
        self._term = term = start_term(
            env, (ManagerFeature(start_term=self._add_hooks), *_FEATURES)
        )
        self.sessions, self.dispatch = term.get(AgentSessions), term.get(DispatchLoop)
        self.overlays, self.reports = term.get(OverlayLoop), term.get(GatewayReports)
        self.env = replace(
            self.env,
            rollout_collector=lambda: term.get(RolloutCollector),
            traffic_verdicts=lambda: self.verdicts,
            scaling_evaluations=lambda: term.get(AutoscaleLoop).evaluations,
            renew_one_off=lambda: term.get(OneOffLoop).renew,
            secret_clients=lambda: term.get(SecretClients).by_source,
        )
        if self.tunnels.take_step is not None:
            self._spawn(OperationLoop(store, clock, self.tunnels.open, create_drivers()).run())
            self._spawn(BackupLoop(store, clock).run())
        for loop in term.loops.values():
            self._spawn(loop())

    def _add_hooks(self, term: Term, _env: object) -> None:
        """Stand in for the features that do not run here."""
        self.verdicts = term.add(TrafficVerdicts())
        term.add(LocalDigests(lambda digest: self.is_local_digest(digest)))  # noqa: PLW0108 - tests replace it later

    async def stop(self) -> None:
        """End the term; a change that is not committed yet is lost."""
        self.check()
        self._term.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []

    async def is_host_up(self, _address: str) -> bool:
        """Probe a host that is cut off."""
        return self.do_hosts_answer

    def take_snapshot(self) -> None:
        """Compact the log, so that a successor starts from a snapshot."""
        self._snapshot, self.log.entries = ([*self.store.snapshot()], self.log.index), []

    def successor(self) -> Leader:
        """Return a manager that has only the state that this one has replicated."""
        other = Leader(self.clock)
        other._snapshot, other.metrics, other.vault = self._snapshot, self.metrics, self.vault
        other.tunnels = self.tunnels
        if self._snapshot is not None:
            chunks, other.log.index = self._snapshot
            other.store.load(chunks)(other.log.index)
            gc.unfreeze()  # the store expects to live as long as the process
        for _, data in self.log.entries:
            other.log.commit(data)
        return other

    def check(self) -> None:
        """Raise the error of a loop that has failed."""
        for task in self._tasks:
            if task.done():
                task.result()

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(self.clock.create_task(coroutine))
