"""A route that forgets every check reaches nothing of another scope."""

import ast
import re
from pathlib import Path

import pytest

import engine
from engine.access.stores import restrict_containers, restrict_networks, restrict_volumes
from engine.containers.create import create as create_container
from engine.containers.list import list_containers
from engine.containers.remove import remove as remove_container
from engine.networks.create import create as create_network
from engine.networks.inspect import list_networks
from engine.networks.remove import remove as remove_network
from engine.volumes.create import create as create_volume
from engine.volumes.inspect import list_volumes
from engine.volumes.remove import remove as remove_volume
from skep.api.access.rights import MissingEntitlement, MissingRight
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import PermissionDenied
from skep.api.filters import Filters
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.networks import NetworkCreateRequest
from tests.fakes.access import build_rights
from tests.fakes.node_api import POLICY

ROOT = Path(engine.__file__).parent.parent
_ROUTE_FILES = (
    *("engine/routes/*.py", "agent/routes/*.py", "agent/**/routes.py", "agent/proxy/*.py"),
    *("agent/metrics/*.py", "agent/volumes/cluster_volumes.py"),
)
ROUTES = sorted(path for pattern in _ROUTE_FILES for path in ROOT.glob(pattern))
ALICE = build_rights(POLICY, "unix:alice")


@pytest.fixture
async def env(api):
    for user, stack in (("alice", "web"), ("bob", "shop")):
        await api.create(user, f"{stack}-app")
        await api.call(user, "POST /volumes/create", {"Name": f"{stack}-data"})
        await api.call(user, "POST /networks/create", {"Name": f"{stack}-net"})
    return api.env


async def test_lists_have_only_the_users_objects(env):
    containers = await list_containers(restrict_containers(env, ALICE, "list"), limit=9)
    volumes = await list_volumes(restrict_volumes(env.volumes, ALICE, "list"), Filters({}))
    networks = await list_networks(restrict_networks(env.networks, ALICE, "list"), Filters({}))

    assert [container.Names for container in containers] == [["/web-app"]]
    assert [volume.Name for volume in volumes.Volumes] == ["web-data"]
    assert {network.Name for network in networks} - {"web.bridge"} == {
        *("bridge", "host", "none", "web-net")
    }


async def test_objects_of_another_scope_cannot_be_removed(env):
    with pytest.raises(MissingRight, match="'delete container' on shop-app"):
        await remove_container(restrict_containers(env, ALICE, "delete"), "shop-app")
    with pytest.raises(MissingRight, match="'delete volume' on shop-data"):
        await remove_volume(restrict_volumes(env.volumes, ALICE, "delete"), "shop-data", force=True)
    with pytest.raises(MissingRight, match="'delete network' on shop-net"):
        await remove_network(restrict_networks(env.networks, ALICE, "delete"), "shop-net")


async def test_objects_without_an_owner_or_admission_cannot_be_created(env):
    containers = restrict_containers(env, ALICE, "create")
    request = ContainerCreateRequest(Image="busybox")

    with pytest.raises(PermissionDenied, match="has not passed admission"):
        await create_container(containers, request, "new", owner="web", admission=UNRESTRICTED)
    with pytest.raises(MissingRight, match="create volume"):
        await create_volume(restrict_volumes(env.volumes, ALICE, "create"), "new")
    with pytest.raises(MissingRight, match="create network"):
        await create_network(
            restrict_networks(env.networks, ALICE, "create"), NetworkCreateRequest(Name="new")
        )

    assert sorted(record.name for record in env.store.all()) == ["shop-app", "web-app"]
    assert (env.volumes.store.find("new"), env.networks.store.find("new")) == (None, None)


async def test_entering_needs_the_containers_entitlements_without_a_check_in_the_route(api):
    await api.run("erin", "web-tool", HostConfig={"PidMode": "host"})

    message = await api.refuse("alice", "GET /containers/web-tool/export")

    assert str(MissingEntitlement("unix:alice", "host-namespaces", "HostConfig.PidMode host")) in (
        message
    )
    await api.call("alice", "GET /containers/web-tool/json")


def test_routes_get_environments_only_from_their_dependencies():
    pattern = re.compile(r"state\.((containers|images|volumes|build|system)_env|node_networks)")

    readers = [str(path.relative_to(ROOT)) for path in ROUTES if pattern.search(path.read_text())]

    assert readers == [
        "agent/networks/routes.py",
        "agent/routes/node.py",  # reads the settings and the swarm's status, no store
        "engine/routes/envs.py",
        "engine/routes/guards.py",
    ]


def test_routes_reach_no_store_of_the_node_through_their_environment():
    unscoped = {"unfiltered", "volumes", "networks", "containers", "tracker", "partitions"}

    uses = [
        f"{path.name}:{node.lineno}"
        for path in ROUTES
        if path.name != "task_proxy.py"  # it only chooses the process that checks the request
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute) and node.attr in unscoped
    ]

    assert uses == []
