"""A preview loses what only a permanent environment needs, unless its own overlay asks."""

import pytest

from skep.api.types.deploys.environments import StackEnvironment
from tests.unit.skep.client.compose.environments.conftest import DECLARATIONS

SHOP = """
services:
  web:
    image: app
    deploy: {replicas: 4}
    x-skep:
      autoscale: {max: 9, cpu: 70%}
      rollout: {strategy: canary, steps: ["25:pause", 100], smoke: check}
  agent: {image: app, deploy: {mode: global}}
  idle: {image: app, scale: 0}
  check: {image: app, deploy: {mode: replicated-job}}
  mail:
    image: app
    secrets: [smtp]
    deploy: {mode: replicated-job, labels: {skep.schedule: 0 3 * * *}}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: x}
    volumes: [pgdata:/var/lib/postgresql/data]
    x-skep: {database: postgres, failover: true, backup: {on-deploy: true}}
  files: {image: app, volumes: [files:/files]}
volumes:
  pgdata:
  files:
    x-skep:
      standby: 5m
      backup: {schedule: 0 3 * * *, repository: s3, dump: tar c, load: tar x}
secrets:
  smtp: {command: [pass, smtp]}
"""


def get_services(loaded):
    return {service.Name.partition("_")[2]: service for service in loaded.spec.Services}


def list_labels(loaded):
    services = loaded.spec.Services
    volumes = [m.VolumeOptions for s in services for m in s.TaskTemplate.ContainerSpec.Mounts]
    names = {name for owner in (*services, *volumes) for name in owner.Labels}
    return {name[5:] for name in names if name.startswith("skep.")} - {"dns.early", "may-exit"}


def test_preview_is_reduced_and_the_plan_says_so(load):
    loaded = load("pr-1", SHOP)

    replicas = {name: s.Mode.Replicated.Replicas for name, s in get_services(loaded).items()}
    assert replicas == {"web": 1, "agent": None, "idle": 0, "db": None, "files": None}
    assert list_labels(loaded) == {"database", "backup.dump", "backup.load"}
    assert (loaded.commands, loaded.builds) == ({}, {})
    assert {
        n.Message.removeprefix("a preview has ") for n in loaded.notes if n.Kind == "preview"
    } == {
        *("one replica", "no autoscaling", "no task on every node", "no failover"),
        *("no canary or blue-green rollout", "no smoke test", "no scheduled job"),
        *("no backup schedule", "no backup repository", "no backup before a deploy"),
        "no standby copy",
    }


def test_preview_keeps_what_its_own_overlay_asks_for(load, folder):
    folder.write("production.env", "")
    preview, production = load("pr-1", SHOP, preview=SHOP), load("production", SHOP)

    assert list_labels(preview) == list_labels(production)
    assert [s.Mode for s in preview.spec.Services] == [s.Mode for s in production.spec.Services]


def test_overlay_of_a_permanent_environment_asks_for_nothing(load):
    head = DECLARATIONS.replace("preview.yaml", "staging.yaml")

    assert "mail" not in get_services(load("pr-1", "", head=head, staging=SHOP))


@pytest.mark.parametrize(("flag", "expected"), [(None, 5), (7, 7)])
def test_redeploy_stays_a_preview(load, flag, expected):
    stored = StackEnvironment(Name="staging", TTL=5)

    loaded = load("staging", SHOP, stored=stored, options={"ttl_ns": flag})

    assert loaded.environment == StackEnvironment(Name="staging", TTL=expected)
    assert "mail" not in get_services(loaded)
