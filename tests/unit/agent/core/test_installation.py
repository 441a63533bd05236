"""`skep install`: what it changes, and in which order."""

from __future__ import annotations

import json
from dataclasses import replace

from agent.core.installation import (
    CreateSymlink,
    InstallState,
    Systemctl,
    WriteFile,
    configuration_notes,
    describe,
    plan_install,
    plan_restore,
    render_unit,
)

DOCKER = InstallState(
    docker_units=("docker.socket", "docker.service"),
    docker_configuration={"data-root": "/srv/docker", "icc": False},
)


def test_service_is_written_and_started() -> None:
    assert [
        "write /etc/systemd/system/skep.service",
        "systemctl daemon-reload",
        "systemctl enable --now skep.service",
    ] == [describe(each) for each in plan_install(InstallState(), "[Unit]", replace_docker=False)]


def test_packaged_unit_stays_the_one() -> None:
    steps = plan_install(InstallState(has_packaged_unit=True), "[Unit]", replace_docker=False)

    assert not any(isinstance(each, WriteFile) for each in steps)


def test_docker_ends_before_its_socket_is_taken() -> None:
    steps = plan_install(DOCKER, "[Unit]", replace_docker=True)

    kinds = [describe(each) for each in steps]
    assert kinds.index("systemctl disable --now docker.socket docker.service") < kinds.index(
        "link /run/docker.sock to /run/skep.sock"
    )


def test_dockers_configuration_comes_without_its_directories() -> None:
    steps = plan_install(DOCKER, "[Unit]", replace_docker=True)

    written = next(
        each for each in steps if isinstance(each, WriteFile) and "daemon.json" in each.path
    )
    assert {"icc": False} == json.loads(written.content)


def test_docker_gets_its_place_back() -> None:
    steps = plan_restore(DOCKER)

    assert not any(isinstance(each, CreateSymlink) for each in steps)
    assert Systemctl(("enable", "--now", "docker.socket", "docker.service")) == steps[-1]


def test_dockers_own_socket_is_left_alone() -> None:
    removed = [
        [describe(each) for each in plan_restore(replace(DOCKER, has_taken_socket=taken))]
        for taken in (False, True)
    ]

    assert [False, True] == ["remove /run/docker.sock" in each for each in removed]


def test_settings_that_stay_with_docker_are_named() -> None:
    found = replace(DOCKER, docker_configuration={"bip": "10.9.0.1/24", "icc": False})

    (note,) = configuration_notes(found)
    (whole,) = configuration_notes(replace(found, configuration={"debug": True}))

    assert note.startswith('"bip": "10.9.0.1/24" is not taken over')
    assert whole.startswith("/etc/docker/daemon.json is not taken over")


def test_program_with_a_blank_or_percent_sign_is_quoted_in_the_unit() -> None:
    unit = render_unit("ExecStart=/usr/bin/skep daemon", "/opt/my 100%/bin/skep")

    assert unit == 'ExecStart="/opt/my 100%%/bin/skep" daemon'
