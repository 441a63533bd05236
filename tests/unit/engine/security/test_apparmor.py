"""Loading the default profile, with a script in place of apparmor_parser."""

from pathlib import Path

import pytest

from api.errors import Internal, InvalidArgument
from api.types.containers import HostConfig
from engine.security.apparmor import AppArmor
from tests.fakes.clock import FakeClock

LOAD = "echo 'skep-default (enforce)' >>profiles"
DOCKER_DEFAULT = HostConfig(SecurityOpt=["apparmor=docker-default"])


def install_parser(directory: Path, script: str, clock: FakeClock | None = None) -> AppArmor:
    parser = directory / "parser"
    parser.write_text(f"#!/bin/sh\ncd {directory}\n{script}")
    parser.chmod(0o755)
    (directory / "profiles").touch()
    return AppArmor(clock or FakeClock(), directory / "profiles", str(parser))


async def test_each_daemon_loads_the_profile_once(tmp_path):
    for _ in range(2):
        apparmor = install_parser(tmp_path, LOAD)
        assert await apparmor.resolve_profile(HostConfig()) == "skep-default"
        assert await apparmor.resolve_profile(DOCKER_DEFAULT) == "skep-default"

    assert (tmp_path / "profiles").read_text().count("skep-default") == 2


async def test_failed_load_warns_and_is_retried_after_a_minute(tmp_path):
    clock = FakeClock()
    apparmor = install_parser(tmp_path, "echo no interface >&2; exit 1", clock)

    assert "no interface" in (await apparmor.list_warnings())[0]
    install_parser(tmp_path, LOAD)
    assert await apparmor.resolve_profile(HostConfig()) == ""
    clock.advance(60)
    assert await apparmor.list_warnings() == []


async def test_requested_profile_is_never_dropped(tmp_path):
    apparmor = install_parser(tmp_path, "exit 1")

    with pytest.raises(Internal, match="cannot load"):
        await apparmor.resolve_profile(DOCKER_DEFAULT)
    with pytest.raises(InvalidArgument, match="web is not loaded"):
        await apparmor.resolve_profile(HostConfig(SecurityOpt=["apparmor=web"]))
    (tmp_path / "profiles").write_text("docker-default (enforce)\n")
    assert await apparmor.resolve_profile(DOCKER_DEFAULT) == "docker-default"


async def test_container_that_could_mount_before_an_upgrade_still_can(tmp_path):
    resolve, admin = (
        install_parser(tmp_path, LOAD).resolve_profile,
        HostConfig(CapAdd=["sys_admin"]),
    )

    assert await resolve(admin, ran_without_profile=True) == ""
    assert await resolve(admin) == "skep-default"
    assert await resolve(HostConfig(), ran_without_profile=True) == "skep-default"
