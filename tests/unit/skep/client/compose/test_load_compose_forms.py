"""Values and overrides that only Compose defines."""

from __future__ import annotations

import pytest

from skep.api.types.nodes import Platform
from skep.process.times import HOUR_NS
from tests.unit.skep.client.compose.conftest import Folder, compose_file, get_container, get_service


def test_extra_host_may_have_several_addresses(folder: Folder) -> None:
    loaded = folder.load_new(compose_file('extra_hosts: ["d=192.0.2.1,[::2]"]'))

    assert get_container(loaded).Hosts == ["192.0.2.1 d", "::2 d"]


@pytest.mark.parametrize(("text", "hours"), [("1d", 24), ("1w2d3h", 219), ("0.5d", 12)])
def test_duration_may_have_days_and_weeks(folder: Folder, text: str, hours: int) -> None:
    loaded = folder.load_new(compose_file(f"healthcheck: {{interval: {text}}}"))

    assert get_container(loaded).Healthcheck.Interval == hours * HOUR_NS


def test_override_replaces_the_device_with_its_target(folder: Folder) -> None:
    folder.write("compose.override.yaml", compose_file("devices: [/dev/c:/dev/a:r]"))

    loaded = folder.load_new(compose_file("devices: [/dev/a, /dev/b]"))

    assert get_service(loaded).Labels["skep.host.devices"] == "/dev/c:/dev/a:r,/dev/b"


@pytest.mark.parametrize(("text", "architecture"), [("arm64", "arm64"), ("linux", "")])
def test_platform_may_have_one_part(folder: Folder, text: str, architecture: str) -> None:
    service = get_service(folder.load_new(compose_file(f"platform: {text}")))

    expected = Platform(OS="linux", Architecture=architecture)
    assert service.TaskTemplate.Placement.Platforms == [expected]


def test_context_at_github_is_a_repository(folder: Folder) -> None:
    loaded = folder.load_new(compose_file("build: github.com/o/r#v1:app"))

    settings = loaded.builds["shop_web"].definition.settings
    assert settings.Remote == "https://github.com/o/r.git#v1:app"


def test_overridden_build_keeps_the_folder_of_its_included_file(folder: Folder) -> None:
    folder.write("app/other.yaml", compose_file("build: {target: a}"))

    loaded = folder.load_new(compose_file("build: {target: b}") + "include: [app/other.yaml]")

    directories = loaded.builds["shop_web"].definition.directories
    assert [*directories.values()] == [str(folder.path / "app")]


def test_file_overrides_the_services_that_it_includes(folder: Folder) -> None:
    web = "web: {image: app, user: other, environment: {A: a, B: b}}"
    folder.write("other.yaml", f"services: {{{web}, debug: {{image: app}}}}")

    loaded = folder.load_new(
        "include: [other.yaml]\nservices:\n  debug: !reset null\n"
        "  web: {environment: {B: own}, user: !reset null}"
    )

    container = get_container(loaded)
    assert (container.Env, container.User, len(loaded.spec.Services)) == (["A=a", "B=own"], "", 1)
