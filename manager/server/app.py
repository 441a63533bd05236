"""The manager's HTTP application: the routes, behind admission, feature gate and leader proxy."""

from __future__ import annotations

from manager.overload.middleware import RequestLimit, RequestPacer
from manager.overload.monitor import LoadMonitor
from manager.raft.leader_interface import LeaderClient, Leadership
from manager.server.leader_proxy import LeaderProxy
from manager.state.core.additions import FIELDS
from manager.state.objects.rollout import Rollout
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.feature_gate import FeatureGate
from skep.api.access.control import AccessControl
from skep.api.access.failures import FailureLimiter
from skep.api.http.fastapi_app import FastApiApp
from skep.process.clock import SystemClock


class ManagerHttpApi(FastApiApp):
    """Routes of a manager. It serves reads itself, and forwards writes to the leader."""

    def __init__(
        self,
        leadership: Leadership,
        leader: LeaderClient,
        store: ReplicatedStore,
        access: AccessControl,
        load: LoadMonitor | None = None,
    ) -> None:
        super().__init__(access)
        self.state.login_failures = FailureLimiter()
        self._store = store
        monitor = load or LoadMonitor(SystemClock())
        self.add_forwarder(lambda app: RequestPacer(app, monitor))
        self.add_forwarder(
            lambda app: LeaderProxy(app, leadership, leader, self._has_rollout_history)
        )
        self.add_forwarder(lambda app: FeatureGate(app, store, leadership))
        self.add_forwarder(lambda app: RequestLimit(app, monitor))

    def _has_rollout_history(self) -> bool:
        """Return whether all managers are new enough to store the history of rollouts."""
        return self._store.view().schema >= FIELDS[Rollout]["history"]
