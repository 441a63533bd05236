"""The manager's HTTP application: the routes, behind the feature gate and the leader proxy."""

from __future__ import annotations

from fastapi.middleware.asyncexitstack import AsyncExitStackMiddleware
from fastapi.routing import iter_route_contexts
from starlette.types import ASGIApp

from api.http.app import Api, ApiMiddleware
from api.http.dispatch import Dispatcher
from manager.core.objects.rollout import Rollout
from manager.core.store.additions import FIELDS
from manager.ports.leadership import LeaderClient, Leadership
from manager.routes.feature_gate import FeatureGate
from manager.routes.leader_proxy import LeaderProxy
from manager.store.replicated_store import ReplicatedStore


class ManagerHttpApi(Api):
    """Routes of a manager. It serves reads itself, and forwards writes to the leader."""

    def __init__(
        self, leadership: Leadership, leader: LeaderClient, store: ReplicatedStore
    ) -> None:
        super().__init__()
        self._leadership = leadership
        self._leader_client = leader
        self._store = store

    def build_middleware_stack(self) -> ASGIApp:
        """Return the routes behind `FeatureGate` and `LeaderProxy`."""
        router = AsyncExitStackMiddleware(self.router)
        routes = Dispatcher(iter_route_contexts(self.routes), router)
        proxy = LeaderProxy(
            routes, self._leadership, self._leader_client, self._has_rollout_history
        )
        return ApiMiddleware(FeatureGate(proxy, self._store, self._leadership))

    def _has_rollout_history(self) -> bool:
        """Return whether all managers are new enough to store the history of rollouts."""
        return self._store.view().schema >= FIELDS[Rollout]["history"]
