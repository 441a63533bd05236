"""`skep volume ls` and `prune` on a manager, with nodes that answer, fail or are down."""

import pytest
from msgspec.structs import replace

from manager.services.create import create_service
from manager.state.objects.backup import GoodBackup, VolumeBackup, backup_record_id
from manager.state.objects.node import node_volume_id
from manager.state.objects.service import Service
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.access.principal import SYSTEM
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.containers import Mount
from skep.api.types.nodes import NodeState
from skep.process.times import DAY_NS, to_api_time
from tests.fakes.small_cluster import NOW_NS, small_cluster
from tests.stateful.specs import KINDS, with_container
from tests.unit.manager.data.listing.world import Swarm


@pytest.fixture
async def swarm():
    async with small_cluster(workers=3) as cluster:
        swarm = Swarm(cluster)
        for node_id in swarm.volumes:
            await swarm.set_node(node_id)
        await swarm.add("w1", "rows", 100, owner="shop", is_home=True)
        await swarm.add("w2", "rows.moved-1", 90, owner="shop", age_days=10)
        yield swarm


async def test_row_has_the_homes_size_the_services_the_copies_and_the_backup(swarm):
    await swarm.add("w3", "rows", 5)
    mounts = [Mount(Type="volume", Source="rows", Target="/data")]
    spec = replace(with_container(KINDS["plain"], Mounts=mounts), Name="db")
    await create_service(swarm.cluster.env, spec)
    good = GoodBackup(time_ns=NOW_NS, snapshot_id="s", size_bytes=9)
    record = VolumeBackup(id=backup_record_id("rows"), volume="rows", last_good=good)
    await swarm.create("volume_backups", record)

    [(*row, copies)] = await swarm.list("Name", "Size", "Home", "Services", "LastBackup", "Copies")

    assert row == ["rows", 100, "host-w1", ["db"], to_api_time(NOW_NS)]
    assert [(c["Node"], c["Name"], c["Size"], c["IsKept"]) for c in copies] == [
        ("host-w2", "rows.moved-1", 90, True),
        ("host-w3", "rows", 5, False),
    ]


async def test_volume_without_a_home_is_one_row_for_all_its_nodes(swarm):
    await swarm.add("w1", "cache", 1)
    await swarm.add("w2", "cache", 2)

    rows = await swarm.list("Nodes", "Size", "Copies", query='filters={"home":["false"]}')

    assert rows == [(["host-w1", "host-w2"], 3, [])]


@pytest.mark.parametrize("fault", [{"state": NodeState.DOWN}, {"version": 2}])
async def test_node_that_is_down_or_old_shows_its_volumes_without_a_size(swarm, fault):
    await swarm.set_node("w1", **fault)

    assert await swarm.list("Name", "Nodes", "Size") == [("rows", ["host-w1"], None)]


async def test_nodes_answer_overrides_its_stored_inventory(swarm):
    swarm.volumes["w1"].clear()

    assert await swarm.list("Home", "Nodes") == [("host-w1", [])]


async def test_page_asks_only_its_own_nodes(swarm):
    await swarm.add("w3", "uploads", 7)

    assert await swarm.list("Name", "Size", query="limit=1&offset=1") == [("uploads", 7)]
    assert swarm.asked == {"w3"}


async def test_prune_deletes_only_kept_copies_that_are_old_enough(swarm):
    await swarm.add("w3", "rows", 5, age_days=10)
    await swarm.add("w1", "rows.replaced-2", age_days=1)

    assert await swarm.prune(DryRun=True, OlderThan=7 * DAY_NS) == {"rows.moved-1": "removable"}
    assert await swarm.prune(OlderThan=7 * DAY_NS) == {"rows.moved-1": "removed"}
    assert await swarm.prune() == {"rows.replaced-2": "removed"}
    assert [[*swarm.volumes[node_id]] for node_id in ("w1", "w2", "w3")] == [["rows"], [], ["rows"]]


async def test_prune_deletes_no_copy_that_the_user_has_not_seen(swarm):
    await swarm.add("w1", "rows.replaced-2")

    outcomes = await swarm.prune(IDs=[node_volume_id("w2", "rows.moved-1")])

    assert outcomes == {"rows.moved-1": "removed"}


@pytest.mark.parametrize("need", ["home is down", "volume is gone", "operation"])
async def test_copy_that_may_be_needed_is_deleted_only_by_force(swarm, need):
    await swarm.add("w3", "rows")  # an outdated volume does not stand in for the home's
    if need == "home is down":
        await swarm.set_node("w1", NodeState.DOWN)
    elif need == "volume is gone":
        swarm.volumes["w1"].clear()
    else:
        await swarm.create("volume_operations", VolumeOperation(id="move", volumes=["rows"]))

    assert await swarm.prune() == {"rows.moved-1": "spared"}
    assert await swarm.prune(Volumes=["rows"], Force=True) == {"rows.moved-1": "removed"}


@pytest.mark.parametrize(
    "fields", [{"Volumes": ["rows.lost-1"]}, {"Volumes": ["rows"], "Force": True}]
)
async def test_copy_of_a_recovered_node_is_deleted_only_by_name_or_force(swarm, fields):
    await swarm.add("w3", "rows.lost-1", owner="shop")

    assert await swarm.prune() == {"rows.moved-1": "removed", "rows.lost-1": "spared"}
    assert await swarm.prune(Volumes=["rows"]) == {"rows.lost-1": "spared"}
    assert await swarm.prune(**fields) == {"rows.lost-1": "removed"}


async def test_copy_that_its_node_refuses_to_delete_fails_alone(swarm):
    await swarm.add("w2", "rows.moved-2")
    swarm.in_use.add("rows.moved-1")

    assert await swarm.prune() == {"rows.moved-1": "failed", "rows.moved-2": "removed"}


@pytest.mark.parametrize(
    ("request_body", "status"),
    [({"Volumes": ["rows", "rosw"]}, 404), ({"Force": True}, 400), ({"Volume": ["x"]}, 400)],
)
async def test_doubtful_prune_is_refused_as_a_whole(swarm, request_body, status):
    response = await swarm.app.send(SYSTEM, "POST", "/cluster/volumes/prune", request_body)

    assert (response.status, [*swarm.volumes["w2"]]) == (status, ["rows.moved-1"])


async def test_team_prunes_only_the_copies_that_it_may_delete(swarm):
    await swarm.add("w1", "posts", owner="blog", is_home=True)
    await swarm.add("w2", "posts.moved-1", owner="blog")
    scopes = [AccessScope(Name=name, Stacks=[name]) for name in ("shop", "blog")]
    grants = [
        Grant(User="unix:bo", Role="deployer", Scope="blog"),
        Grant(User="unix:bo", Role="viewer", Scope="shop"),
    ]
    await swarm.app.set_policy(AccessPolicy(Scopes=scopes, Grants=grants))

    assert await swarm.prune("bo") == {"posts.moved-1": "removed"}


async def test_team_does_not_see_the_stored_volumes_of_another(swarm):
    await swarm.add("w1", "posts", owner="blog", is_home=True)
    for node_id in ("w1", "w2"):
        await swarm.set_node(node_id, NodeState.DOWN)
    scopes = [AccessScope(Name=name, Stacks=[name]) for name in ("shop", "blog")]
    grants = [Grant(User="unix:bo", Role="viewer", Scope="blog")]
    await swarm.app.set_policy(AccessPolicy(Scopes=scopes, Grants=grants))

    assert await swarm.list("Name", "Home", user="bo") == [("posts", "host-w1")]


async def remove(swarm, user=SYSTEM, **fields):
    """Remove `rows`; return the status, the remaining data, and the homes."""
    response = await swarm.app.send(
        user, "POST", "/cluster/volumes/remove", {"Volume": "rows", **fields}
    )
    data = [f"{node_id}:{name}" for node_id, names in swarm.volumes.items() for name in names]
    homes = [claim.node_id for claim in swarm.cluster.store.view().claims if claim.node_id]
    return response.status, sorted(data), homes


UNCHANGED = ["w1:rows", "w2:rows.moved-1"], ["w1"]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, (200, [], [])),
        ({"Node": "w2"}, (200, ["w1:rows"], ["w1"])),
        ({"DryRun": True}, (200, *UNCHANGED)),
        ({"IDs": ["another"]}, (409, *UNCHANGED)),
        ({"Node": "w3"}, (404, *UNCHANGED)),
    ],
)
async def test_removal_deletes_the_selected_data_and_releases_its_home(swarm, fields, expected):
    assert await remove(swarm, **fields) == expected


@pytest.mark.parametrize("obstacle", ["service", "container", "operation", "down", "old"])
async def test_removal_deletes_nothing_of_a_volume_that_is_needed_or_out_of_reach(swarm, obstacle):
    match obstacle:
        case "service":
            mounts = [Mount(Type="volume", Source="rows", Target="/data")]
            await swarm.create(
                "services", Service(id="db", spec=with_container(KINDS["plain"], Mounts=mounts))
            )
        case "container":
            swarm.in_use.add("rows")
        case "operation":
            await swarm.create("volume_operations", VolumeOperation(id="move", volumes=["rows"]))
        case "down":
            await swarm.set_node("w2", NodeState.DOWN)
        case "old":
            await swarm.set_node("w2", version=3)

    assert await remove(swarm) == (409, *UNCHANGED)


@pytest.mark.parametrize(("node", "has_backup"), [("", False), ("w2", True)])
async def test_new_volume_does_not_inherit_the_backup_of_a_removed_one(swarm, node, has_backup):
    good, owner = GoodBackup(time_ns=NOW_NS, snapshot_id="a"), "shop"
    await swarm.create(
        "volume_backups", VolumeBackup(id="1", volume="rows", owner=owner, last_good=good)
    )

    await remove(swarm, Node=node)
    await swarm.add("w3", "rows", owner=owner)

    assert await swarm.list("LastBackup") == [(to_api_time(NOW_NS) if has_backup else "",)]


async def test_team_removes_only_its_own_volume_of_a_name(swarm):
    await swarm.add("w3", "rows", owner="blog")
    scopes = [AccessScope(Name=name) for name in ("shop", "blog")]
    grants = [
        Grant(User="unix:al", Role="deployer", Scope="shop"),
        Grant(User="unix:al", Role="viewer", Scope="blog"),
    ]
    await swarm.app.set_policy(AccessPolicy(Scopes=scopes, Grants=grants))

    assert (await remove(swarm))[0] == 409
    assert await remove(swarm, "al") == (200, ["w3:rows"], [])
