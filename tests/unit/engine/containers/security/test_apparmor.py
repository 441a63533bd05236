"""Loading the default profile, with a script in place of apparmor_parser."""

from pathlib import Path

import pytest

from engine.containers.security.apparmor import AppArmor
from engine.runtime.core.mount_record import MountRecord
from skep.api.errors import Internal, InvalidArgument
from skep.api.types.containers import HostConfig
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


def bind(source: str, destination: str) -> list[MountRecord]:
    return [MountRecord(kind="bind", source=source, destination=destination)]


@pytest.mark.parametrize(
    ("arguments", "profile"),
    [
        ([HostConfig(CapAdd=["cap_sys_admin"])], "unconfined"),
        ([HostConfig(PidMode="host")], "unconfined"),
        ([HostConfig(ReadonlyPaths=[])], "unconfined"),
        ([HostConfig(SecurityOpt=["seccomp=unconfined"])], "unconfined"),
        ([HostConfig(), bind("/sys/class/gpio", "/sys/class/gpio")], "unconfined"),
        ([HostConfig(), [], "unconfined"], "unconfined"),
        ([HostConfig(), [], "skep-default"], "skep-default"),
        ([HostConfig(), bind("/srv/web", "/sys/class")], "skep-default"),
        ([HostConfig(CapAdd=["NET_ADMIN"], SecurityOpt=["seccomp=builtin"])], "skep-default"),
        ([DOCKER_DEFAULT, bind("/sys", "/sys")], "skep-default"),
    ],
)
async def test_default_profile_does_not_take_an_explicit_grant_away(tmp_path, arguments, profile):
    assert await install_parser(tmp_path, LOAD).resolve_profile(*arguments) == profile
