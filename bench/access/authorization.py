"""`python -m bench.access.authorization`: the time that the access check adds to a request.

Each request passes the check of a real manager or daemon, with its audit recorder, to a route that
does nothing. The same request without the check is subtracted. The user has grants of its own and
by a group; the other grants, and a scope for every tenth, belong to other users.
"""

from __future__ import annotations

import asyncio
import statistics
import sys
import tempfile
import time
from pathlib import Path

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from agent.access.replica import AccessReplica
from bench.managers.store import Report
from manager.access.feed import encode_all
from manager.access.source import ManagerAccess
from manager.state.core.transaction import Transaction
from manager.state.objects.access import (
    ACCESS_SETTINGS_ID,
    AccessSettings,
    StoredCredential,
    StoredUser,
)
from manager.state.objects.service import Service
from skep.api.access.control import AccessControl
from skep.api.access.documents import AccessUpdate
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import OwnedObject
from skep.api.audit.recorder import AuditEnv, AuditRecorder
from skep.api.http.access_middleware import AccessMiddleware
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.principals import PRINCIPAL_KEY
from skep.api.types.auth.access import (
    AccessPolicy,
    AccessScope,
    Credential,
    CredentialKind,
    Grant,
    User,
)
from skep.api.types.services import ServiceSpec
from tests.fakes.records import FakeRecords
from tests.fakes.small_cluster import small_cluster

_GRANT_COUNTS = (10, 10_000)
_REQUESTS = 2_000
_ROUNDS = 15
_MAX_US = 30
_DIGEST = "c" * 64
_LOGIN = Principal(PrincipalKind.LOGIN, "ann", address="192.0.2.1", credential_id=_DIGEST)
_ACCOUNT = Principal(PrincipalKind.UNIX_USER, "ann@host", 1000, groups=("ann", "docker", "ops"))
_CASES = (
    ("manager: login, list", "manager", _LOGIN, "/services"),
    ("manager: login, one service", "manager", _LOGIN, "/services/stack0_web"),
    ("manager: Unix user, one service", "manager", _ACCOUNT, "/services/stack0_web"),
    ("daemon: login, list", "daemon", _LOGIN, "/containers/json"),
    ("daemon: Unix user, list", "daemon", _ACCOUNT, "/containers/json"),
)


def _fill(tx: Transaction, grant_count: int) -> None:
    scopes = [AccessScope(Name=f"stack{n}") for n in range(grant_count // 10)]
    grants = [
        Grant(User="ann", Role="viewer", Scope="stack0"),
        Grant(Group="ops", Role="deployer", Scope="stack0"),
        Grant(Group="unix:ops", Role="deployer", Scope="stack0"),
    ]
    grants += (
        Grant(User=f"user{n}", Role="deployer", Scope=f"stack{n // 10}")
        for n in range(len(grants), grant_count)
    )
    policy = AccessPolicy(Scopes=scopes, Grants=grants)
    credential = Credential(
        ID=_DIGEST, Kind=CredentialKind.CERTIFICATE, UserID="u1", Created=0, Expires=2**40
    )
    tx.access_settings.create(AccessSettings(id=ACCESS_SETTINGS_ID, policy=policy))
    tx.users.create(StoredUser(id="u1", user=User(ID="u1", Name="ann", Groups=["ops"])))
    tx.credentials.create(StoredCredential(id=_DIGEST, credential=credential))
    tx.services.create(Service(id="s" * 25, spec=ServiceSpec(Name="stack0_web"), owner="stack0"))


async def _create_checks(grant_count: int, directory: Path) -> dict[str, AccessControl]:
    async with small_cluster(workers=0) as cluster:
        await cluster.store.update(lambda tx: _fill(tx, grant_count))
    manager = ManagerAccess.create(directory)
    manager.source.store = cluster.store
    replica = AccessReplica()
    await replica.load(FakeRecords())
    documents = encode_all(cluster.store.view())
    await replica.apply(AccessUpdate(1, is_complete=True, documents=documents))

    def find_owner(_: object) -> OwnedObject:
        raise AssertionError("lists name no object")

    env = AuditEnv(directory=directory, process="daemon", source=replica, find_owner=find_owner)
    recorder = AuditRecorder(env)
    daemon = AccessControl(PolicyEnforcer(replica, find_owner), recorder)
    return {"manager": manager.control, "daemon": daemon}


async def _route(scope: Scope, receive: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b""})


async def _time_us(app: ASGIApp, principal: Principal, path: str) -> float:
    async def receive() -> Message:
        return {"type": "http.request"}

    async def send(_: Message) -> None:
        pass

    start_s = time.perf_counter()
    for _ in range(_REQUESTS):
        state = {PRINCIPAL_KEY: principal}
        await app(
            {"method": "GET", "path": path, "query_string": b"", "state": state}, receive, send
        )
    return (time.perf_counter() - start_s) / _REQUESTS * 1e6


async def _measure(report: Report, directory: Path) -> None:
    checks = {count: await _create_checks(count, directory) for count in _GRANT_COUNTS}
    for title, process, principal, path in _CASES:
        apps = [_route, *(AccessMiddleware(_route, c[process]) for c in checks.values())]
        rounds = [[await _time_us(app, principal, path) for app in apps] for _ in range(_ROUNDS)]
        bare_us, *checked_us = map(statistics.median, zip(*rounds, strict=True))
        for count, total_us in zip(checks, checked_us, strict=True):
            report.add(f"{title}, {count:,}", total_us - bare_us, "µs", _MAX_US, least=False)


def main() -> int:
    """Print the added times, by the number of grants; return 1 if one misses its target."""
    report = Report()
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(_measure(report, Path(directory)))
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
