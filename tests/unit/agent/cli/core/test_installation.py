"""The steps of `skep install`, and their order."""

from __future__ import annotations

import json
from dataclasses import replace

from agent.cli.core.installation import (
    CreateSymlink,
    InstallState,
    Systemctl,
    WriteFile,
    describe_step,
    list_skipped_settings,
    plan_install,
    plan_restore_docker,
    render_unit,
)

DOCKER = InstallState(
    docker_units=("docker.socket", "docker.service"),
    docker_configuration={"data-root": "/srv/docker", "icc": False},
)


def test_service_is_written_and_started() -> None:
    assert [
        describe_step(step) for step in plan_install(InstallState(), "[Unit]", replace_docker=False)
    ] == [
        "write /etc/systemd/system/skep.service",
        "write /etc/needrestart/conf.d/skep.conf",
        "systemctl daemon-reload",
        "systemctl enable --now skep.service",
    ]


def test_packaged_unit_is_not_overwritten() -> None:
    steps = plan_install(InstallState(has_packaged_unit=True), "[Unit]", replace_docker=False)

    assert not any(isinstance(step, WriteFile) for step in steps)


def test_docker_is_disabled_before_its_socket_is_replaced() -> None:
    steps = plan_install(DOCKER, "[Unit]", replace_docker=True)

    lines = [describe_step(step) for step in steps]
    assert lines.index("systemctl disable --now docker.socket docker.service") < lines.index(
        "link /run/docker.sock to /run/skep.sock"
    )


def test_docker_configuration_is_copied_without_directories() -> None:
    steps = plan_install(DOCKER, "[Unit]", replace_docker=True)

    written = next(
        step for step in steps if isinstance(step, WriteFile) and "daemon.json" in step.path
    )
    assert json.loads(written.content) == {"icc": False}


def test_restore_enables_docker_again() -> None:
    steps = plan_restore_docker(DOCKER)

    assert not any(isinstance(step, CreateSymlink) for step in steps)
    assert steps[-1] == Systemctl(("enable", "--now", "docker.socket", "docker.service"))


def test_dockers_own_socket_is_left_alone() -> None:
    removed = [
        [
            describe_step(step)
            for step in plan_restore_docker(replace(DOCKER, is_docker_socket_linked=taken))
        ]
        for taken in (False, True)
    ]

    assert ["remove /run/docker.sock" in lines for lines in removed] == [False, True]


def test_settings_that_stay_with_docker_are_named() -> None:
    state = replace(DOCKER, docker_configuration={"bip": "10.9.0.1/24", "icc": False})

    (note,) = list_skipped_settings(state)
    (file_note,) = list_skipped_settings(replace(state, configuration={"debug": True}))

    assert note.startswith('"bip": "10.9.0.1/24" is not taken over')
    assert file_note.startswith("/etc/docker/daemon.json is not taken over")


def test_program_with_a_blank_or_percent_sign_is_quoted_in_the_unit() -> None:
    unit = render_unit("ExecStart=/usr/bin/skep daemon", "/opt/my 100%/bin/skep")

    assert unit == 'ExecStart="/opt/my 100%%/bin/skep" daemon'
