"""A restricted user's requests about existing containers."""

import pytest

from skep.api.access.operation import AccessLevel, Server
from skep.api.access.table import OPERATIONS
from tests.fakes.node_api import STACK_LABEL

ENTERING_ROUTES = [
    "POST /containers/agent/start",
    "POST /containers/agent/restart",
    "POST /containers/agent/update",
    "POST /containers/agent/exec",
    "POST /containers/agent/attach",
    "GET /containers/agent/attach/ws",
    "POST /containers/agent/port-forward?port=80",
    "HEAD /containers/agent/archive?path=/",
    "GET /containers/agent/archive?path=/",
    "PUT /containers/agent/archive?path=/",
    "GET /containers/agent/export",
    "POST /networks/none/connect",
]
BODY = {"Cmd": ["id"], "Container": "agent"}


async def test_no_operation_reaches_a_container_of_another_scope(api):
    await api.run("bob", "db")
    exec_id = (await api.call("bob", "POST /containers/db/exec", BODY))["Id"]
    operations = [
        row
        for row in OPERATIONS
        if Server.DAEMON in row.server and row.path.startswith(("/containers/{", "/exec/{"))
    ]

    for operation in operations:
        route = operation.route.replace("{id:path}", "db").replace("{id}", exec_id)
        assert operation.level is AccessLevel.TARGET
        assert "shop" not in await api.refuse("erin", route, BODY)
    assert len(operations) > 20


@pytest.mark.parametrize("route", ENTERING_ROUTES)
async def test_entering_a_container_needs_its_entitlements(api, route):
    await api.run("erin", "agent", HostConfig={"Binds": ["/etc:/host"]})

    assert "host-paths" in await api.refuse("alice", route, BODY)


async def test_stopping_and_removing_need_no_entitlements(api):
    await api.run("erin", "agent", HostConfig={"Privileged": True})

    await api.call("alice", "POST /containers/agent/stop")
    await api.call("alice", "DELETE /containers/agent")

    assert api.env.store.all() == []


async def test_privileged_exec_needs_the_entitlement_at_create_and_start(api):
    await api.run("alice", "app")
    body = {"Cmd": ["id"], "Privileged": True}

    assert "'privileged'" in await api.refuse("alice", "POST /containers/app/exec", body)
    exec_id = (await api.call("erin", "POST /containers/app/exec", body))["Id"]
    assert "'privileged'" in await api.refuse("alice", f"POST /exec/{exec_id}/start")


async def test_task_with_a_limited_socket_needs_the_sockets_rights(api):
    socket_labels = {"com.docker.swarm.socket.role": "viewer", "com.docker.swarm.socket.scope": "*"}
    await api.run("root", "proxy", Labels={STACK_LABEL: "web", **socket_labels})

    assert "socket" in await api.refuse("erin", "POST /containers/proxy/exec", BODY)
    assert "socket" in await api.refuse_container("erin", HostConfig={"VolumesFrom": ["proxy"]})


async def test_viewer_sees_no_variables_and_cannot_attach(api):
    await api.run("alice", "app", Env=["PASSWORD=hunter2"])

    assert "hunter2" in str(await api.call("alice", "GET /containers/app/json"))
    assert "hunter2" not in str(await api.call("vera", "GET /containers/app/json"))
    assert "'exec container'" in await api.refuse("vera", "GET /containers/app/attach/ws")
    assert "ps arguments" in await api.refuse("vera", "GET /containers/app/top?ps_args=axe")


async def test_list_and_its_filters_see_only_the_users_scopes(api):
    for user, name in (("alice", "app"), ("bob", "db"), ("root", "tool")):
        await api.run(user, name)

    async def list_names(user):
        return {row["Names"][0] for row in await api.call(user, "GET /containers/json")}

    assert await list_names("vera") == {"/app"}
    assert await list_names("carol") == {"/app", "/db", "/tool"}
    route = 'GET /containers/json?filters={"since":["db"]}'
    assert await api.request("vera", route) == (404, "No such container: db")


async def test_prune_removes_only_the_users_containers(api):
    own_id = await api.create("alice", "app")
    await api.create("bob", "db")
    await api.create("root", "tool")

    assert (await api.call("alice", "POST /containers/prune"))["ContainersDeleted"] == [own_id]


async def test_update_and_rename_are_checked(api):
    await api.run("alice", "app")

    assert "no-limits" in await api.refuse(
        "alice", "POST /containers/app/update", {"CpuRealtimeRuntime": 1}
    )
    assert "reserved" in await api.refuse("alice", "POST /containers/app/rename?name=/shop_db")
    await api.call("alice", "POST /containers/app/update", {"CpuShares": 512})
    await api.call("alice", "POST /containers/app/rename?name=blog_app")
    assert api.env.store.resolve("blog_app").stack == "web"


async def test_scope_with_a_quota_has_no_standalone_containers(api):
    await api.create("root", "job", Labels={STACK_LABEL: "batch"})

    reason = await api.refuse_container("quinn")
    assert "counts only the tasks of services. Use a service or a job" in reason
    for verb in ("start", "restart", "update"):
        assert "quota" in await api.refuse("quinn", f"POST /containers/job/{verb}")


async def test_containers_run_only_on_the_scopes_nodes(api):
    await api.create("alice", "app")
    api.source.excluded_scopes.add("web")

    assert "'nodes' and 'managers'" in await api.refuse_container("erin")
    assert "'nodes' and 'managers'" in await api.refuse("erin", "POST /containers/app/start")


async def test_viewer_gets_no_credentials_in_labels_and_no_commands_of_execs(api):
    labels = {"db.password": "s3cret", "traefik.http.middlewares.a.token": "kept"}
    await api.run("alice", "web-db", Labels=labels)
    exec_id = (await api.call("alice", "POST /containers/web-db/exec", {"Cmd": ["x", "s3cret"]}))[
        "Id"
    ]

    for path in ("/containers/json", "/containers/web-db/json", f"/exec/{exec_id}/json"):
        assert "s3cret" in str(await api.call("alice", f"GET {path}")), path
        assert "s3cret" not in str(await api.call("vera", f"GET {path}")), path
    assert "kept" in str(await api.call("vera", "GET /containers/json"))
