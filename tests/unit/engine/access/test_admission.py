"""The owners, entitlements and references of new containers."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from engine.runtime.core.mount_points import HiddenFile
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.containers import Mount, Ulimit
from tests.fakes.node_api import STACK_LABEL, NodeApi
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.access.harness import BIND_OPTIONS, add_image, create_task

BIND_VOLUME = {
    "Type": "volume",
    "Target": "/v",
    "VolumeOptions": {"DriverConfig": {"Options": BIND_OPTIONS}},
}


@pytest.mark.parametrize(
    ("host_config", "entitlement"),
    [
        *(
            ({mode: "host"}, "host-namespaces")
            for mode in (
                "NetworkMode",
                "PidMode",
                "IpcMode",
                "UTSMode",
                "UsernsMode",
                "CgroupnsMode",
            )
        ),
        ({"Binds": ["/etc:/host"]}, "host-paths"),
        ({"Binds": ["/srv/web/link:/host"]}, "host-paths"),
        ({"Binds": ["/etc/ssl/certs:/certs"]}, "host-paths"),
        ({"Mounts": [BIND_VOLUME]}, "host-paths"),
        ({"Privileged": True}, "privileged"),
        ({"pRIVILEGED": True}, "privileged"),
        ({"CapAdd": "all"}, "privileged"),
        ({"SecurityOpt": ["seccomp=unconfined"]}, "security-options"),
        ({"MaskedPaths": []}, "security-options"),
        ({"ReadonlyPaths": ["/proc/bus"]}, "security-options"),
        ({"Sysctls": {"net.ipv4.ip_forward": "1"}}, "security-options"),
        ({"DeviceCgroupRules": ["b 8:* rwm"]}, "devices"),
        ({"CgroupParent": "/"}, "no-limits"),
        ({"OomScoreAdj": -1}, "no-limits"),
        ({"Ulimits": [{"Name": "memlock", "Soft": -1, "Hard": -1}]}, "no-limits"),
        ({"PortBindings": {"80/tcp": [{"HostPort": "8090-8100"}]}}, "host-networking"),
        ({"LogConfig": {"Type": "journald"}}, "daemon-requests"),
    ],
)
async def test_field_needs_its_entitlement(api, host_config, entitlement):
    reason = await api.refuse_container("alice", HostConfig=host_config)

    assert f"lacks the entitlement '{entitlement}'" in reason
    assert (api.env.store.all(), api.env.volumes.store.all(), api.daemon.files.present) == (
        [],
        [],
        set(),
    )
    assert entitlement in await api.refuse_container("carol", HostConfig=host_config)
    await api.create("erin", "entitled", HostConfig=host_config)


async def test_harmless_fields_and_the_scopes_own_paths_and_ports_need_no_entitlement(api):
    host_config = {
        "Binds": ["/srv/web:/data", "/etc/ssl/certs:/certs:ro", "cache:/cache"],
        "PortBindings": {"80/tcp": [{"HostPort": "8080"}], "81/tcp": [{}]},
        "CapDrop": ["ALL"],
        "CapAdd": ["chown"],
        "SecurityOpt": ["no-new-privileges:true"],
        "Tmpfs": {"/tmp": "size=1m,exec"},
        "LogConfig": {"Config": {"max-size": "1m"}},
        "Memory": 1 << 26,
        "Ulimits": [{"Name": "nofile", "Soft": 1024, "Hard": 1024}],
        "Sysctls": {"net.core.somaxconn": "1024"},
    }

    container_id = await api.run("alice", "app", HostConfig=host_config)

    assert api.env.store.get(container_id).state.is_running


async def test_ulimit_above_the_daemons_default_needs_the_entitlement(api):
    settings = api.env.settings
    defaults = {"nofile": Ulimit("nofile", Soft=512, Hard=1024)}
    settings.current = dataclasses.replace(settings.current, default_ulimits=defaults)
    raised = {"Ulimits": [{"Name": "nofile", "Soft": 512, "Hard": 1025}]}

    reason = await api.refuse_container("alice", HostConfig=raised)

    assert "'no-limits', which HostConfig.Ulimits nofile above 1024 needs" in reason


async def test_safe_sysctl_of_another_containers_network_needs_the_entitlement(api):
    await api.run("alice", "app")
    host_config = {"NetworkMode": "container:app", "Sysctls": {"net.core.somaxconn": "1"}}

    assert "'security-options'" in await api.refuse_container("alice", HostConfig=host_config)


async def test_old_api_version_leaves_no_submount_of_a_read_only_path_writable(api):
    body = {"Image": "busybox", "HostConfig": {"Binds": ["/etc/ssl/certs:/certs:ro"]}}

    response = await api.call("alice", "POST /v1.43/containers/create", body)

    [mount] = api.env.store.get(response["Id"]).mounts
    assert (mount.read_only, mount.shallow_read_only) == (True, False)


async def test_host_config_in_its_legacy_places_has_no_effect(api):
    container_id = await api.create("alice", "app", Privileged=True, Binds=["/:/host"])
    await api.call("alice", "POST /containers/app/start", {"Privileged": True})

    record = api.env.store.get(container_id)
    assert (record.host_config.Privileged, record.mounts) == (False, [])


async def test_oversized_body_is_refused_whole(api):
    body = {"Image": "busybox", "User": "x" * (5 << 20), "HostConfig": {"Privileged": True}}

    status, _ = await api.request("alice", "POST /containers/create", body)

    assert (status, api.env.store.all()) == (413, [])


async def test_container_and_its_new_volumes_get_an_owner(api):
    await api.create(
        "alice", "blog_app", Volumes={"/anonymous": {}}, HostConfig={"Binds": ["data:/d"]}
    )

    assert api.env.store.resolve("blog_app").stack == "blog"
    assert [volume.stack for volume in api.env.volumes.store.all()] == ["blog", "blog"]


@pytest.mark.parametrize(
    "fields",
    [
        {"name": "shop_db"},
        {"name": "0123456789ab"},
        {"Labels": {STACK_LABEL: "shop"}},
        {"Labels": {STACK_LABEL: "web", "com.docker.compose.project": "shop"}},
        {"Labels": {"com.docker.swarm.task.id": "x"}},
        {"HostConfig": {"Binds": ["shop_cache:/data"]}},
        {"HostConfig": {"Binds": ["assets:/data"]}},
        {
            "HostConfig": {
                "Mounts": [
                    {
                        "Type": "volume",
                        "Target": "/v",
                        "VolumeOptions": {"Labels": {STACK_LABEL: "shop"}},
                    }
                ]
            }
        },
    ],
)
async def test_names_and_labels_cannot_imitate_others(api, fields):
    await api.refuse_container("erin", **fields)


async def test_labels_of_an_image_give_no_owner_and_imitate_no_task(api):
    await add_image(api, Labels={STACK_LABEL: "shop", "com.docker.swarm.task": "", "kept": "1"})

    own = api.env.store.get(await api.create("alice", "app", Image="odd"))
    administrators = api.env.store.get(await api.create("root", "tool", Image="odd"))

    assert (own.stack, own.config.Labels, administrators.stack) == ("web", {"kept": "1"}, "")


async def test_volumes_of_an_image_are_judged(api):
    await add_image(api, Volumes={"/dev": {}})

    assert "security-options" in await api.refuse_container("alice", Image="odd")


async def test_older_records_belong_to_the_stack_in_their_own_label(api):
    await add_image(api, Labels={STACK_LABEL: "web"})
    await api.create("root", "labelled", Labels={STACK_LABEL: "web"})
    await api.create("root", "inherited", Image="odd")
    for record in api.env.store.all():
        await api.env.store.write(replace(record, owner=None))

    restarted = await NodeApi.boot(api.daemon.machine)

    rows = await restarted.call("alice", "GET /containers/json?all=1")
    assert [row["Names"] for row in rows] == [["/labelled"]]


async def test_volume_must_be_the_scopes_own_or_listed(api):
    await api.call("bob", "POST /volumes/create", {"Name": "ledger"})
    for name in ("backups", "assets"):
        await api.call("root", "POST /volumes/create", {"Name": name})

    for name in ("ledger", "backups"):
        reason = await api.refuse_container("erin", HostConfig={"Binds": [f"{name}:/data"]})
        assert f"'use volume' on {name}" in reason
        assert "shop" not in reason
    await api.create("alice", "app", HostConfig={"Binds": ["assets:/data"]})


@pytest.mark.parametrize("name", ["web_etc", "assets"])
async def test_existing_volume_with_bind_options_counts_as_a_bind(api, name):
    body = {"Name": name, "DriverOpts": BIND_OPTIONS, "Labels": {STACK_LABEL: "web"}}
    await api.call("root", "POST /volumes/create", body)

    assert "host-paths" in await api.refuse_container("alice", HostConfig={"Binds": [f"{name}:/d"]})


async def test_volume_that_another_scope_creates_meanwhile_is_refused(api):
    async with api.env.volumes.store.lock("ledger"):
        volume = asyncio.create_task(api.call("bob", "POST /volumes/create", {"Name": "ledger"}))
        refusal = asyncio.create_task(
            api.refuse_container("alice", HostConfig={"Binds": ["ledger:/d"]})
        )
        await run_ready_tasks()
        assert not refusal.done()
    await volume

    assert "'use volume' on ledger" in await refusal
    assert (api.env.store.all(), api.env.volumes.store.references("ledger")) == ([], [])
    assert api.env.volumes.store.get("ledger").stack == "shop"


@pytest.mark.parametrize("field", ["NetworkMode", "PidMode", "IpcMode", "VolumesFrom"])
async def test_referring_to_a_container_needs_its_scope_and_its_entitlements(api, field):
    def refer_to(name):
        return {field: [name] if field == "VolumesFrom" else f"container:{name}"}

    await api.run("bob", "db")
    await api.run("erin", "agent", HostConfig={"Privileged": True})
    await api.run("erin", "sidecar", HostConfig={"PidMode": "container:agent"})
    await api.run("alice", "app")

    assert "on db" in await api.refuse_container("erin", HostConfig=refer_to("db"))
    assert "'use container'" in await api.refuse_container(
        "carol", "web_x", HostConfig=refer_to("db")
    )
    for name in ("agent", "sidecar"):
        assert "'privileged'" in await api.refuse_container("alice", HostConfig=refer_to(name))
    await api.create("alice", "debug", HostConfig=refer_to("app"))


async def test_volumes_from_a_task_leave_out_its_secrets(api):
    volume = Mount(Type="volume", Source="web_data", Target="/data")
    task_id = await create_task(api, volume, files={"/run/secrets/key": HiddenFile("/run/key")})

    backup_id = await api.create("alice", "backup", HostConfig={"VolumesFrom": [task_id]})

    assert [mount.destination for mount in api.env.store.get(backup_id).mounts] == ["/data"]


async def test_anonymous_volume_needs_the_entitlements_of_its_container(api):
    await api.create("erin", "agent", Volumes={"/plugins": {}}, HostConfig={"Privileged": True})
    [volume] = api.env.volumes.store.all()
    host_config = {"Binds": [f"{volume.name}:/data"]}

    assert "'privileged'" in await api.refuse_container("alice", HostConfig=host_config)
    await api.create("erin", "backup", HostConfig=host_config)


@pytest.mark.parametrize(
    ("user", "labels", "pinned_paths"),
    [
        ("alice", {}, ["/etc/ssl/certs"]),
        ("root", {STACK_LABEL: "web"}, ["/etc/ssl/certs"]),
        ("root", {}, []),
    ],
)
async def test_init_and_read_only_binds_are_pinned_while_a_container_runs(
    api, user, labels, pinned_paths
):
    host_config = {"Init": True, "Binds": ["/etc/ssl/certs:/certs:ro", "/srv/web:/www"]}
    container_id = await api.run(user, "app", Labels=labels, HostConfig=host_config)
    pins = api.env.volumes.pins.held

    assert [*pins[container_id].values()] == [*pinned_paths, api.env.files.find_init_binary()]
    api.source.policy = None
    await api.call("root", "DELETE /containers/app?force=1")
    assert pins == {}


async def test_without_a_policy_only_tasks_of_limited_sockets_are_pinned(api):
    api.source.policy = None
    host_config = {"Init": True, "Binds": ["/etc/ssl/certs:/certs:ro"], "NetworkMode": "none"}
    task_ids = [
        await create_task(api, confinement=confinement, **host_config)
        for confinement in (Confinement.NONE, Confinement.STACK)
    ]

    for task_id in task_ids:
        await api.call("root", f"POST /containers/{task_id}/start")

    assert [len(api.env.volumes.pins.held.get(task_id, ())) for task_id in task_ids] == [0, 2]


async def test_directory_of_a_tasks_secrets_is_pinned(api):
    files = {
        "/run/secrets": HiddenFile("/exec/task/secrets"),
        "/etc/app.conf": HiddenFile("/exec/task/app.conf"),
    }
    await api.env.files.make_directories(["/exec/task/secrets"])
    task_id = await create_task(api, files=files)

    await api.call("root", f"POST /containers/{task_id}/start")

    assert [*api.env.volumes.pins.held[task_id].values()] == ["/exec/task/secrets"]
