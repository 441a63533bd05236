"""Start the components of a manager in order, join the cluster, and shut down."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from starlette.types import ASGIApp

from manager.access.source import follow_access_changes
from manager.clock.keeper import TimeKeeper
from manager.leader.run_loops import run_leader_loops
from manager.lifecycle.gc_tuning import collect_after_terms
from manager.loops.term import Term
from manager.overload.monitor import LoadMonitor
from manager.raft.node import RaftNode
from manager.raft.proposals import Proposer
from manager.raft.storage.interface import RaftStorage
from manager.routing.local_call import serve_local
from manager.server.listeners import ServeGrpc
from manager.server.manager_client import ManagerClient
from manager.server.membership_client import MembershipClient
from manager.server.raft_status import RaftStatusView
from manager.server.tls_identity import TlsState
from manager.standalone import run as standalone_run
from manager.startup.autolock import AutolockWatcher
from manager.startup.bootstrap import BootstrapResult
from manager.startup.join import join_cluster
from manager.startup.options import ManagerOptions
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import CLUSTERS
from manager.state.core.watch import WatchFilter
from manager.state.directory import StateDirectory
from manager.state.raft_config import watch_raft_config
from manager.state.replicated_store import ReplicatedStore
from manager.trust.image_verifier import RegistryImageVerifier
from manager.unlock.auto_unlock import AutoUnlock
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.http.enforcer import PolicyEnforcer
from skep.process.clock import Clock
from skep.process.supervisor import Loop, LoopSupervisor
from skep.process.tasks import finish_in_thread, wait_first
from skep.transport.channel import Channel
from skep.transport.server import RpcServer

_TRANSFER_TIMEOUT_S = 1.5
# How long a removed manager keeps running. This gives the node's daemon time to stop it after a
# demotion, and lets the manager respond to a pending leave request.
_EXIT_DELAY_S = 10.0
# A removed standalone manager rejoins when it restarts. This delay gives an operator time to stop
# it if the removal is meant to be permanent.
_REJOIN_DELAY_S = 60.0


class RemovedFromCluster(Conflict):
    """The cluster removed this manager; its log will never be accepted again."""

    def __init__(self) -> None:
        super().__init__(
            "this manager was removed from the cluster: it cannot return with its present state"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerComponents:
    """The assembled components of one manager. wiring.py creates them; `run` starts them."""

    options: ManagerOptions
    state: StateDirectory
    bootstrap: BootstrapResult
    clock: Clock
    supervisor: LoopSupervisor
    load: LoadMonitor
    storage: RaftStorage
    consensus: RaftNode
    proposer: Proposer
    store: ReplicatedStore
    status: RaftStatusView
    tls: TlsState
    autolock: AutolockWatcher
    auto_unlock: AutoUnlock | None
    client: ManagerClient
    image_verifier: RegistryImageVerifier
    membership_client: MembershipClient
    open_channel: Callable[[str], Channel]
    app: ASGIApp
    enforcer: PolicyEnforcer
    serve_grpc: ServeGrpc
    add_rpc_methods: Callable[[RpcServer], None]
    start_term: Callable[[], Term]
    keep_history: Loop
    time_keeper: TimeKeeper

    @property
    def node_id(self) -> str:
        """The id of this manager's node."""
        return self.bootstrap.identity.node_id

    async def run(
        self, serve_api: Callable[[ASGIApp], Awaitable[None]], stop: asyncio.Event
    ) -> None:
        """Run until `stop` is set. Calls `serve_api` with the HTTP application once it is ready."""
        try:
            is_new_cluster = self.options.init or self.options.force_new_cluster
            has_run = await self.time_keeper.restore(is_new_cluster=is_new_cluster)
            if not (has_run or is_new_cluster or self.bootstrap.log.is_joining):
                self.consensus.report_boot()
            async with asyncio.TaskGroup() as group:
                # Start Raft first: it restores the store, which all other components read.
                tasks = [group.create_task(self.consensus.run())]
                await self.consensus.wait_started()
                tasks += [
                    group.create_task(self.store.run(self.proposer)),
                    group.create_task(self.load.run()),
                    group.create_task(self.tls.run()),
                    group.create_task(self._follow_access_changes()),
                    group.create_task(self.autolock.run()),
                    group.create_task(self._manage_unlock_file()),
                    group.create_task(watch_raft_config(self.store, self.consensus)),
                    group.create_task(self._run_leader_loops()),
                    group.create_task(self._run_optional_loops()),
                    group.create_task(self._exit_when_removed()),
                ]
                # Serve gRPC before joining, so that the leader can send this member the Raft log.
                async with self.serve_grpc(
                    self.add_rpc_methods, self.options.listen, self.tls, self.load
                ):
                    await wait_first(self._join_or_init_cluster(), stop.wait())
                    if not stop.is_set():
                        await serve_api(self.app)
                        if self.options.peers:
                            tasks.append(group.create_task(self._run_standalone_tasks()))
                    await stop.wait()
                    await self._transfer_leadership()
                for task in tasks:
                    task.cancel()
        finally:
            await self.client.reset()
            await self.image_verifier.close()
            await self.storage.close()

    async def _run_leader_loops(self) -> None:
        keeper = self.time_keeper
        start_term = partial(keeper.start_term, self.start_term)
        await run_leader_loops(self.status, start_term, self.supervisor, keeper.prepare_term)

    async def _run_optional_loops(self) -> None:
        collect = partial(collect_after_terms, self.status, self.clock)
        await self.supervisor.run(
            {
                "garbage collection": collect,
                "history files": self.keep_history,
                "cluster time": self.time_keeper.run,
            }
        )

    async def _follow_access_changes(self) -> None:
        await follow_access_changes(self.store, self.enforcer, self.consensus.store_commit_index)

    async def _manage_unlock_file(self) -> None:
        if self.auto_unlock is None:
            await finish_in_thread(self.state.remove_unlock_file)
        else:
            await self.auto_unlock.run()

    async def _exit_when_removed(self) -> None:
        await self.consensus.removed.wait()
        may_rejoin = self.options.peers and await standalone_run.schedule_rejoin(
            self.options, self.state
        )
        await self.clock.sleep(_REJOIN_DELAY_S if may_rejoin else _EXIT_DELAY_S)
        raise RemovedFromCluster

    async def _join_or_init_cluster(self) -> None:
        """Join or initialise the cluster, and wait until the state is current enough to serve."""
        raft_log, options = self.bootstrap.log, self.options
        if raft_log.is_joining:
            await join_cluster(
                self.membership_client,
                options.join,
                raft_log.stored.raft_id,
                raft_log.local_member,
                self.clock,
            )
        if self.bootstrap.create_initial_objects is not None:
            await self.status.wait_elected()
            await self.store.update(self.bootstrap.create_initial_objects)
        # A restarted standalone manager also has `options.join` set, but must not wait here: it has
        # to serve its API even without a quorum.
        is_new = raft_log.is_joining or not options.peers
        if options.init or (options.join and is_new):
            await self._wait_for_cluster_object()
        # Stale state may lack the access policy, which would make every user an administrator.
        await (self._catch_up() if raft_log.is_joining else self.consensus.wait_replayed())

    async def _catch_up(self) -> None:
        while True:
            with suppress(Unavailable):  # each attempt waits a few seconds for a leader
                return await self.consensus.read_barrier()

    async def _wait_for_cluster_object(self) -> None:
        while not len(self.store.view().clusters):
            # The watch raises LaggedBehind if the state arrives as a snapshot; check again then.
            with suppress(LaggedBehind), self.store.watch(WatchFilter(CLUSTERS)) as changes:
                await anext(changes)

    async def _run_standalone_tasks(self) -> None:
        call_api = partial(serve_local, self.app)
        await standalone_run.run_standalone_tasks(
            self.options, self.node_id, self.state, self.open_channel, call_api, self.clock
        )

    async def _transfer_leadership(self) -> None:
        """Transfer leadership to another manager, if possible, before stopping."""
        if not self.consensus.is_leader:
            return
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(_TRANSFER_TIMEOUT_S):
                await self.consensus.membership.transfer_leadership()
