"""A restricted user's requests about volumes."""

from tests.fakes.node_api import STACK_LABEL

CREATE = "POST /volumes/create"


async def create_volumes(api):
    for user, name in (
        ("alice", "cache"),
        ("bob", "ledger"),
        ("root", "assets"),
        ("root", "backups"),
    ):
        await api.call(user, CREATE, {"Name": name})


async def test_scope_sees_its_own_and_its_listed_volumes(api):
    await create_volumes(api)

    rows = (await api.call("vera", "GET /volumes"))["Volumes"]

    assert [row["Name"] for row in rows] == ["assets", "cache"]
    await api.call("vera", "GET /volumes/assets")
    await api.refuse("vera", "GET /volumes/ledger")


async def test_create_does_not_return_another_scopes_volume(api):
    await create_volumes(api)

    assert "on ledger" in await api.refuse("alice", CREATE, {"Name": "ledger"})
    assert api.env.volumes.store.get("ledger").stack == "shop"


async def test_remove_and_prune_reach_only_the_scopes_own_volumes(api):
    await create_volumes(api)

    for name in ("ledger", "assets", "backups"):
        await api.refuse("alice", f"DELETE /volumes/{name}?force=1")
    pruned = await api.call("alice", 'POST /volumes/prune?filters={"all":["true"]}')

    assert pruned["VolumesDeleted"] == ["cache"]


async def test_options_that_make_a_bind_need_the_entitlement(api):
    body = {"Name": "etc", "DriverOpts": {"type": "none", "o": "bind", "device": "/etc"}}

    assert "host-paths" in await api.refuse("alice", CREATE, body)
    await api.call("erin", CREATE, body)


async def test_listed_and_reserved_names_cannot_be_created(api):
    for name in ("assets", "web_data"):
        await api.refuse("bob", CREATE, {"Name": name})


async def test_viewer_sees_no_password_in_the_options(api):
    options = {"type": "cifs", "device": "//files/web", "o": "password=hunter2"}
    await api.call(
        "root", CREATE, {"Name": "share", "DriverOpts": options, "Labels": {STACK_LABEL: "web"}}
    )

    assert "hunter2" in str(await api.call("alice", "GET /volumes/share"))
    for route in ("GET /volumes", "GET /volumes/share", "GET /system/df?type=volume"):
        assert "hunter2" not in str(await api.call("vera", route))
