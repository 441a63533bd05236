"""The volumes, images and networks of tasks that restricted users may have written."""

import dataclasses

import pytest
from msgspec.structs import replace

from skep.api.errors import NoSuchImage, PermissionDenied
from skep.api.labels.limited_socket import CONTAINER_ROLE, CONTAINER_SCOPE
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions
from tests.fakes.node_api import POLICY, STACK_LABEL, WEB
from tests.unit.engine.access.harness import BIND_OPTIONS, add_image, create_task


async def test_task_cannot_mount_a_volume_outside_its_scope(api):
    await api.call("bob", "POST /volumes/create", {"Name": "ledger"})
    await api.call("root", "POST /volumes/create", {"Name": "backups"})

    for name in ("ledger", "backups"):
        mount = Mount(Type="volume", Source=name, Target="/data")
        with pytest.raises(PermissionDenied, match=f"'use volume' on {name}"):
            await create_task(api, mount)
        await create_task(api, mount, owner="unscoped")


async def test_task_must_repeat_the_bind_options_of_an_existing_volume(api):
    await api.call("erin", "POST /volumes/create", {"Name": "web_etc", "DriverOpts": BIND_OPTIONS})
    mount = Mount(Type="volume", Source="web_etc", Target="/data")
    options = VolumeOptions(DriverConfig=VolumeDriverConfig(Options=BIND_OPTIONS))

    with pytest.raises(PermissionDenied, match="host-paths"):
        await create_task(api, mount)
    await create_task(api, replace(mount, VolumeOptions=options))


async def test_confined_task_outside_scopes_must_repeat_bind_options(api):
    await api.call("root", "POST /volumes/create", {"Name": "etc", "DriverOpts": BIND_OPTIONS})
    mount = Mount(Type="volume", Source="etc", Target="/data")

    for policy in (POLICY, None):
        api.source.policy = policy
        with pytest.raises(PermissionDenied, match="host-paths"):
            await create_task(api, mount, owner="", confinement=Confinement.CLUSTER)
        await create_task(api, mount, owner="")


async def test_task_of_a_limited_socket_stays_in_its_stack_without_a_policy(api):
    await api.call("root", "POST /volumes/create", {"Name": "backups"})
    mount = Mount(Type="volume", Source="backups", Target="/data")
    api.source.policy = None

    with pytest.raises(PermissionDenied, match="'use volume' on backups"):
        await create_task(api, mount, confinement=Confinement.STACK)
    await create_task(api, mount)


async def test_confined_task_cannot_run_the_images_of_a_scope(api):
    image_id = await add_image(api, ["shop-api:1"], owner="shop")

    with pytest.raises(NoSuchImage):
        await create_task(api, image=image_id, owner="", confinement=Confinement.CLUSTER)
    await create_task(api, image=image_id, owner="")


@pytest.mark.parametrize(
    "privilege",
    [{"Privileged": True}, {"labels": {CONTAINER_ROLE: "viewer", CONTAINER_SCOPE: "*"}}],
)
async def test_privileged_task_cannot_use_a_local_tag_of_its_scope(api, privilege):
    image_id = await add_image(api, ["web-agent:1"], owner="web")
    mount = Mount(Type="image", Source="web-agent:1", Target="/tools")

    with pytest.raises(PermissionDenied, match="local tag web-agent:1"):
        await create_task(api, image="web-agent:1", **privilege)
    with pytest.raises(PermissionDenied, match="local tag web-agent:1"):
        await create_task(api, mount, **privilege)
    await create_task(api, image=image_id, **privilege)
    await create_task(api, image="busybox", **privilege)
    await create_task(api, image="web-agent:1", labels={CONTAINER_ROLE: "deployer"})


async def test_privileged_task_can_use_a_tag_from_its_own_repository(api):
    names = ["reg.test/agent:1", f"reg.test/agent@sha256:{'c' * 64}", "reg.test/other:1"]
    await add_image(api, names, owner="web")

    for name in names[:2]:
        await create_task(api, image=name, Privileged=True)
    with pytest.raises(PermissionDenied, match="local tag"):
        await create_task(api, image=names[2], Privileged=True)


async def test_task_cannot_mount_the_anonymous_volume_of_a_privileged_container(api):
    await api.create("erin", "agent", Volumes={"/plugins": {}}, HostConfig={"Privileged": True})
    [volume] = api.env.volumes.store.all()

    with pytest.raises(PermissionDenied, match="anonymous volume"):
        await create_task(api, Mount(Type="volume", Source=volume.name, Target="/data"))


async def test_volumes_and_labels_of_a_tasks_image_are_judged(api):
    await add_image(api, Volumes={"/dev": {}}, Labels={STACK_LABEL: "shop"})

    with pytest.raises(PermissionDenied, match="security-options"):
        await create_task(api, image="odd")
    task_id = await create_task(api, Mount(Type="volume", Target="/dev"), image="odd")
    assert STACK_LABEL not in api.env.store.get(task_id).config.Labels


async def test_task_without_networks_gets_the_bridge_of_its_scope(api):
    record = api.env.store.get(await create_task(api, owner="blog"))

    assert (record.stack, list(record.requested_endpoints)) == ("blog", ["web.bridge"])


@pytest.mark.parametrize("subpath", ["", "/volumes"])
async def test_redirected_mount_needs_the_real_path_among_the_scopes_host_paths(api, subpath):
    settings = api.env.settings
    settings.current = dataclasses.replace(settings.current, docker_paths=True)
    written, real = f"/var/lib/docker{subpath}", f"{settings.current.data_root}{subpath}"
    mount = Mount(Type="bind", Source=written, Target="/data/")
    api.env.files.present.update({real, f"{real}/docker/containers"})

    for paths in ([], [written], [written, f"{real}:ro"]):
        api.source.policy = replace(POLICY, Scopes=[replace(WEB, HostPaths=paths)])
        with pytest.raises(PermissionDenied, match=f"redirects {written} to {real}"):
            await create_task(api, mount)

    await create_task(api, replace(mount, ReadOnly=True))
    await create_task(api, mount, owner="unscoped")
