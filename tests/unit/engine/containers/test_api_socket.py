"""Docker's socket and data root in bind mounts."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.containers.create import create
from engine.settings import Settings
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount
from tests.fakes.node import Daemon, Machine

OWN = "/run/skep.sock"
DOCKER = "/var/run/docker.sock"


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    daemon = Daemon(Machine(), Settings(api_sockets=(OWN,)))
    await daemon.boot()
    daemon.env.files.present.add(OWN)
    yield daemon
    await daemon.kill()


async def _create(daemon: Daemon, host: HostConfig, *, is_task: bool) -> tuple[str, list[str]]:
    """Return the source of the container's only mount, and the warnings."""
    request = ContainerCreateRequest(Image="busybox", Cmd=["true"], HostConfig=host)
    response = await create(daemon.env, request, is_task=is_task, admission=UNRESTRICTED)
    [mount] = daemon.store.resolve(response.Id).mounts
    return mount.source, response.Warnings


def _bind(source: str) -> HostConfig:
    return HostConfig(Mounts=[Mount(Type="bind", Source=source, Target=DOCKER)])


@pytest.mark.parametrize("is_task", [True, False])
@pytest.mark.parametrize("source", [DOCKER, "/run/docker.sock", "//var/run/./docker.sock"])
async def test_missing_docker_socket_becomes_own_socket(
    daemon: Daemon, source: str, *, is_task: bool
) -> None:
    assert await _create(daemon, _bind(source), is_task=is_task) == (OWN, [])


async def test_short_syntax_creates_no_directory_at_docker_socket(daemon: Daemon) -> None:
    created = await _create(daemon, HostConfig(Binds=[f"{DOCKER}:{DOCKER}:ro"]), is_task=False)

    assert (created, daemon.env.files.present) == ((OWN, []), {OWN})


async def test_task_gets_own_socket_beside_docker(daemon: Daemon) -> None:
    daemon.env.files.sockets[DOCKER] = "/run/docker.sock"

    assert await _create(daemon, _bind(DOCKER), is_task=True) == (OWN, [])


async def test_plain_container_keeps_socket_of_other_engine_with_warning(daemon: Daemon) -> None:
    daemon.env.files.sockets[DOCKER] = "/run/docker.sock"
    daemon.env.files.present.add(DOCKER)

    source, [warning] = await _create(daemon, _bind(DOCKER), is_task=False)

    assert source == DOCKER
    assert f"mount {OWN} to reach Skep" in warning


async def test_link_to_own_socket_stays_without_warning(daemon: Daemon) -> None:
    daemon.env.files.sockets[DOCKER] = OWN
    daemon.env.files.present.add(DOCKER)

    assert await _create(daemon, _bind(DOCKER), is_task=False) == (DOCKER, [])


async def test_missing_docker_data_root_names_path_to_write(daemon: Daemon) -> None:
    with pytest.raises(InvalidArgument, match="mount /var/lib/skep/volumes instead"):
        await _create(daemon, _bind("/var/lib/docker/volumes"), is_task=True)


async def test_docker_data_root_gives_warning(daemon: Daemon) -> None:
    host = HostConfig(Binds=["/var/lib/docker/:/var/lib/docker:ro"])

    source, [warning] = await _create(daemon, host, is_task=False)

    assert source == "/var/lib/docker"
    assert "mount /var/lib/skep instead" in warning
