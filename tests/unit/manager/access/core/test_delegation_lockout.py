"""No change of users, credentials, grants or the policy locks its sender out without `force`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest
from msgspec.structs import replace

from skep.api.access.operation import AccessLevel
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.table import OPERATIONS
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.auth.access import AccessPolicy, Grant
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import small_cluster

ADMINS = Grant(Group="admins", Role="admin", Scope="*")
BOSS = Grant(User="unix:boss", Role="admin", Scope="*")
POLICY = AccessPolicy(Grants=[ADMINS, BOSS])
USERS = "/cluster/access/users"
LOCKOUTS: dict[str, tuple[str, str, Any]] = {
    "AccessPolicyApply": ("POST", "/cluster/access", replace(POLICY, Grants=[BOSS])),
    "AccessPolicyDelete": ("DELETE", "/cluster/access", None),
    "GrantDelete": ("POST", "/cluster/access/grants/remove", ADMINS),
    "UserUpdate": ("POST", f"{USERS}/ops/update", {"Remove": ["admins"]}),
    "UserRevoke": ("POST", f"{USERS}/ops/revoke", None),
    "UserDelete": ("DELETE", f"{USERS}/ops", None),
    "CredentialDelete": ("DELETE", "/cluster/access/credentials/{token}", None),
}


@pytest.fixture
def level() -> CompatibilityLevel:
    return NEWEST_LEVEL


@pytest.fixture
async def app(level: CompatibilityLevel) -> AsyncIterator[ScopedApp]:
    async with small_cluster() as cluster:
        await cluster.set_level(level)
        app = ScopedApp(cluster)
        await app.set_policy(POLICY)
        await app.request("boss", "POST", USERS, {"Name": "ops", "Groups": ["admins"]})
        yield app


async def log_in(app: ScopedApp) -> Principal:
    token = await app.request("boss", "POST", "/cluster/access/tokens", {"User": "ops"})
    return Principal(PrincipalKind.TOKEN, credential_id=token["ID"])


def test_each_change_that_can_take_rights_away_is_tried() -> None:
    names = {
        row.name
        for row in OPERATIONS
        if row.resource == "access" and row.action in ("update", "delete")
        if row.level is not AccessLevel.PUBLIC
    }

    assert names == {*LOCKOUTS, "Logout"}


@pytest.mark.parametrize("name", LOCKOUTS)
async def test_lockout_is_refused_unless_forced(app: ScopedApp, name: str) -> None:
    ops = await log_in(app)
    method, path, content = LOCKOUTS[name]
    path, version = path.format(token=ops.credential_id), app.store.version

    refusal = await app.send(ops, method, path, content)

    assert (refusal.status, app.store.version) == (409, version)
    assert b"you (ops) would" in refusal.body
    assert (await app.send(ops, method, f"{path}?force=1", content)).status == 200
    assert (await app.send(ops, "GET", USERS)).status in (401, 403)


@pytest.mark.parametrize("name", LOCKOUTS)
async def test_another_administrator_needs_no_force(app: ScopedApp, name: str) -> None:
    method, path, content = LOCKOUTS[name]
    path = path.format(token=(await log_in(app)).credential_id)

    assert (await app.send("boss", method, path, content)).status == 200


async def test_dry_run_reports_the_lockout(app: ScopedApp) -> None:
    response = await app.send("boss", "POST", "/cluster/access?dry-run=1", AccessPolicy())

    assert response.status == 409


async def test_administrator_leaves_a_group_if_a_grant_remains(app: ScopedApp) -> None:
    ops = await log_in(app)
    own = Grant(User="ops", Role="admin", Scope="*")
    await app.request("boss", "POST", "/cluster/access/grants/create", own)

    assert (await app.send(ops, *LOCKOUTS["UserUpdate"])).status == 200


async def test_administrator_removes_one_of_two_tokens_and_logs_out(app: ScopedApp) -> None:
    old, new = await log_in(app), await log_in(app)

    removal = await app.send(old, "DELETE", f"/cluster/access/credentials/{old.credential_id}")
    logout = await app.send(new, "POST", "/cluster/access/logout")

    assert (removal.status, logout.status) == (200, 200)


@pytest.mark.parametrize("level", [CompatibilityLevel.V0_3])
@pytest.mark.parametrize("name", LOCKOUTS)
async def test_older_level_guards_only_the_grants(app: ScopedApp, name: str) -> None:
    ops = await log_in(app)
    method, path, content = LOCKOUTS[name]

    response = await app.send(ops, method, path.format(token=ops.credential_id), content)

    assert response.status == (409 if name in ("AccessPolicyApply", "GrantDelete") else 200)
