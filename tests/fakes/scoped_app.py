"""A manager's routes behind the real access check, over an in-memory cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec

from manager.access.source import StoreAccessSource
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.local_call import serve_local
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from skep.api.access.control import AccessControl
from skep.api.access.principal import Principal
from skep.api.audit.recorder import MANAGER, AuditEnv, AuditRecorder
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.types.auth.access import AccessPolicy
from tests.fakes.access import user
from tests.fakes.manager_app import create_test_app
from tests.fakes.small_cluster import SmallCluster

_JSON = ((b"content-type", b"application/json"),)


class ScopedApp:
    """Sends requests as Unix users, whose names in grants are `unix:NAME`."""

    def __init__(self, cluster: SmallCluster, audit_dir: Path | None = None) -> None:
        self.store = cluster.store
        source = StoreAccessSource()
        source.store = cluster.store
        enforcer = PolicyEnforcer(source, source.find_owner, lambda: cluster.store.now_ns() / 1e9)
        self.recorder = audit_dir and AuditRecorder(
            AuditEnv(
                directory=audit_dir, process=MANAGER, source=source, find_owner=source.find_owner
            )
        )
        access = AccessControl(enforcer, self.recorder)
        self._app = create_test_app(cluster.env, access=access)
        self.state = self._app.state
        self.state.enforcer = enforcer

    async def set_policy(self, policy: AccessPolicy) -> None:
        """Turn access control on."""
        settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=policy)
        await self.store.update(lambda tx: tx.access_settings.create(settings))

    async def send(
        self, name: str | Principal, method: str, target: str, content: Any = None
    ) -> ApiResponse:
        """Send a request as a principal, or as the Unix user `name`."""
        principal = user(f"{name}@host") if isinstance(name, str) else name
        path, _, query = target.partition("?")
        body = b"" if content is None else msgspec.json.encode(content)
        request = ApiRequest(method, path, query.encode(), _JSON, body, principal)
        return await serve_local(self._app, request)

    async def request(self, name: str, method: str, target: str, content: Any = None) -> Any:
        """Return the decoded response to a request that must succeed."""
        response = await self.send(name, method, target, content)
        assert response.status < 300, response.body
        return msgspec.json.decode(response.body) if response.body else None
