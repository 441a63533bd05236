"""Creating containers on a host with SELinux."""

import asyncio
from dataclasses import replace

import pytest

from engine.containers.create import create
from engine.containers.security.core.labels import parse_contexts
from engine.containers.security.selinux import SELinux
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes.node_api import NodeApi


@pytest.fixture
async def api(tmp_path):
    api = await NodeApi.boot()
    selinux = SELinux(parse_contexts(""), tmp_path / "context")
    api.env = api.app.state.containers_env = replace(api.env, selinux=selinux)
    yield api
    await api.daemon.kill()


async def test_concurrent_creates_get_different_levels(api):
    request = ContainerCreateRequest(Image="busybox")

    await asyncio.gather(*(create(api.env, request, admission=UNRESTRICTED) for _ in range(5)))

    assert len({record.process_label for record in api.env.store.all()}) == 5


async def test_link_to_a_system_directory_is_refused(api, tmp_path):
    (tmp_path / "link").symlink_to("/etc")
    host_config = HostConfig(Binds=[f"{tmp_path}/link:/data:Z"])

    with pytest.raises(InvalidArgument, match="is not allowed"):
        await create(
            api.env,
            ContainerCreateRequest(Image="busybox", HostConfig=host_config),
            admission=UNRESTRICTED,
        )
    assert api.env.store.all() == []


async def test_restricted_user_needs_an_entitlement_to_relabel_a_host_path(api):
    relabel = {"Binds": ["/srv/web:/data:z"]}

    assert "entitlement 'host-paths'" in await api.refuse_container("alice", HostConfig=relabel)
    await api.create("erin", "entitled", HostConfig=relabel)
    await api.create("alice", "plain", HostConfig={"Binds": ["/srv/web:/data", "cache:/cache:Z"]})
