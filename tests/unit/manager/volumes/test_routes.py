"""Restricted users and cluster volumes."""

import pytest
import pytest_asyncio

from manager.state.objects.volume import Volume
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.objects import Annotations
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import small_cluster

POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop", Volumes=["orders"])],
    Grants=[Grant(Role="deployer", Scope="shop", User="unix:ann")],
)


@pytest_asyncio.fixture
async def app():
    async with small_cluster() as cluster:
        app = ScopedApp(cluster)
        app._app.state.manager_env = None
        await app.set_policy(POLICY)
        volume = Volume(id="v1", annotations=Annotations(Name="orders"))
        await app.store.update(lambda tx: tx.volumes.create(volume))
        yield app


async def test_restricted_user_sees_no_volumes(app):
    assert (await app.request("ann", "GET", "/volumes"))["Volumes"] == []
    assert (await app.send("ann", "GET", "/volumes/orders")).status == 404


@pytest.mark.parametrize(("method", "ref"), [("POST", "create"), ("PUT", "v1"), ("DELETE", "v1")])
async def test_restricted_user_changes_no_volumes(app, method, ref):
    assert (await app.send("ann", method, f"/volumes/{ref}", {})).status == 403


@pytest.mark.parametrize(
    ("source", "status"),
    [("orders", 201), ("shop_data", 403), ("group:orders", 403), ("orders{{.Task.Slot}}", 403)],
)
async def test_scope_mounts_only_the_volumes_that_it_lists(app, source, status):
    container = {"Image": "web", "Mounts": [{"Type": "cluster", "Source": source, "Target": "/d"}]}
    spec = {
        "Name": "shop_web",
        "Labels": {NAMESPACE_LABEL: "shop"},
        "TaskTemplate": {"ContainerSpec": container},
    }
    response = await app.send("ann", "POST", "/services/create", spec)
    assert response.status == status, response.body
