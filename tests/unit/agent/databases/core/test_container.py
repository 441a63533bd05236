"""A recipe adds to a container only the settings that its spec and its image lack."""

import pytest
from msgspec import UNSET

from agent.databases.core.container import add_image_options, apply_recipe
from skep.api.recipes.declared import find_database
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HealthConfig
from skep.api.types.tasks import TaskSpec

OWN = HealthConfig(Test=["CMD", "true"])


def apply(kind, check=UNSET, entrypoint=(), **image):
    template = TaskSpec(ContainerSpec=ContainerSpec(Command=[*entrypoint]))
    request = ContainerCreateRequest(Healthcheck=check, Entrypoint=[*entrypoint] or None)
    database = find_database(template, {"skep.database": kind})
    return apply_recipe(request, database, ContainerConfig(**image))


@pytest.mark.parametrize("check", [OWN, HealthConfig(Test=["NONE"])])
def test_health_check_of_the_spec_or_the_image_stays(check):
    assert apply("postgres", check).Healthcheck == check
    assert apply("postgres", Healthcheck=check).Healthcheck is UNSET


def test_times_without_a_test_apply_to_the_recipes_check():
    check = apply("postgres", HealthConfig(Retries=2)).Healthcheck

    assert ("pg_isready" in check.Test[-1], check.Retries) == (True, 2)


def test_health_check_asks_the_port_in_the_images_command():
    check = apply("redis", Cmd=["redis-server", "--port", "6380"]).Healthcheck

    assert "port=6380" in check.Test[-1]


@pytest.mark.parametrize(
    ("entrypoint", "command", "options"),
    [
        ("docker-entrypoint.sh", "redis-server /etc/redis.conf", ["/etc/redis.conf"]),
        ("/bin/docker-entrypoint.sh", "--port 1 --appendonly yes", ["--appendonly", "yes"]),
        ("docker-entrypoint.sh", "redis-server", None),
        ("docker-entrypoint.sh", "sh -c redis-server", None),
        ("/wrapper.sh", "redis-server /generated.conf", None),
    ],
)
def test_load_gets_the_options_of_the_images_server(entrypoint, command, options):
    database = find_database(TaskSpec(), {"skep.database": "redis"})
    image = ContainerConfig(Entrypoint=[entrypoint], Cmd=command.split())

    assert add_image_options(ContainerCreateRequest(), database, image).Cmd == options


def test_start_script_precedes_only_the_images_entrypoint():
    request = apply("mysql", Entrypoint=["official"], Cmd=["mysqld"])

    assert (request.Entrypoint[0], request.Entrypoint[-1], request.Cmd) == (
        "sh",
        "official",
        ["mysqld"],
    )
    assert apply("mysql", entrypoint=["own"]).Entrypoint == ["own"]
