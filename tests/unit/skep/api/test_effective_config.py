"""A service's settings override those of its image."""

import pytest

from skep.api.effective_config import compute_effective_config, describe_image
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import ContainerConfig, HealthConfig, Mount

IMAGE = describe_image(
    ContainerConfig(
        Entrypoint=["start"],
        Cmd=["serve"],
        Env=["PGDATA=/rows", "TOKEN=hush", "UNSET=", "LANG=C"],
        Volumes={"/rows/": {}},
        User="app",
        ExposedPorts={"80/tcp": {}},
        Healthcheck=HealthConfig(Test=["CMD", "true"]),
    ),
    "arm64",
)


@pytest.mark.parametrize(
    ("fields", "arguments"),
    [
        ({}, ("start", "serve")),
        ({"Args": ["work"]}, ("start", "work")),
        ({"Command": ["sh"]}, ("sh",)),
        ({"Command": [""], "Args": ["work"]}, ("work",)),
    ],
)
def test_command_is_merged_as_in_docker(fields, arguments):
    assert compute_effective_config(ContainerSpec(**fields), {}, IMAGE).arguments == arguments


def test_service_adds_to_the_image_and_private_values_are_left_out():
    container = ContainerSpec(Env=["LANG=", "OWN=1"], Mounts=[Mount(Target="/files")], User="root")

    config = compute_effective_config(container, {}, IMAGE)

    assert config.variables == {"PGDATA": "/rows", "TOKEN": "-", "OWN": "1"}
    assert (config.volumes, config.ports) == (("/files", "/rows"), ("80/tcp",))
    assert (config.user, config.architecture, config.is_complete) == ("root", "arm64", True)


@pytest.mark.parametrize(
    ("test", "labels", "image", "expected"),
    [
        ([], {}, None, None),
        ([], {}, IMAGE, True),
        ([], {"skep.health": "/up"}, None, True),
        (["NONE"], {"skep.health": "/up"}, IMAGE, False),
    ],
)
def test_own_test_precedes_the_health_path_and_the_image(test, labels, image, expected):
    config = compute_effective_config(
        ContainerSpec(Healthcheck=HealthConfig(Test=test)), labels, image
    )

    assert (config.health_check, config.is_complete) == (expected, image is not None)
