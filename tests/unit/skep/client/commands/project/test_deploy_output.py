"""The text of deploys and of `skep ps`, with the real client and the manager's routes."""

import json
import re
from pathlib import Path

import pytest

from tests.unit.manager.stacks.harness import BROKEN, CANARY

PORTS = ["8080:80"]
SITE = """
services:
  web:
    image: {image}
    ports: {ports}
    secrets: [password, session_key]
    depends_on: [db]
    deploy: {{restart_policy: {{delay: 20s}}}}
  db:
    image: postgres:17
    environment: {{POSTGRES_PASSWORD_FILE: /run/secrets/password}}
    secrets: [password]
    volumes: ["rows:/var/lib/postgresql/data"]
volumes: {{rows: }}
secrets:
  password: {{file: key.txt}}
  session_key: {{file: key.txt}}
"""


def deploy_site(project, image, flags="", ports="[]"):
    Path("key.txt").write_text("first")
    Path("compose.yaml").write_text(SITE.format(image=image, ports=ports))
    output = project.skep(f"deploy --resolve-image=never {flags}")
    return re.sub(r"\[\d:\d\d\] ", "", output).splitlines()


def list_rows(project, flags=""):
    return [json.loads(line) for line in project.skep(f"ps --format=json {flags}").splitlines()]


def test_sound_deploy_prints_its_changes_its_progress_and_its_result(project):
    first, later = deploy_site(project, "v1"), deploy_site(project, "v2")

    assert [line.partition(": tasks")[0] for line in first] == [
        "Note (home): db",
        "+ network shop_default",
        "+ secret shop_password, shop_session_key",
        "+ service shop_db (1 task started)",
        "+ service shop_web (1 task started)",
        "Deploying revision 1 of stack shop.",
        "shop_db: ready",
        "shop_web: ready",
        "Revision 1 of stack shop is deployed.",
    ]
    assert later == [
        "~ service shop_web (1 task replaced)",
        "    image: v1:latest -> v2:latest",
        "Deploying revision 2 of stack shop.",
        "shop_web: ready",
        "Revision 2 of stack shop is deployed.",
    ]


def test_stack_with_older_defaults_keeps_its_plans_and_its_listing(project):
    deploy_site(project, "v1", "--defaults 0.5.0", PORTS)

    assert "    Image: v1:latest -> v2:latest" in deploy_site(project, "v2", ports=PORTS)
    assert [row["Ports"] for row in list_rows(project)] == ["", "", ""]


def test_ps_shows_the_running_tasks_with_their_ports(project):
    for image in ("v1", "v2"):
        deploy_site(project, image, ports=PORTS)

    assert [(row["Name"], row["Ports"]) for row in list_rows(project)] == [
        ("shop_db.1", ""),
        ("shop_web.1", "*:8080->80/tcp"),
    ]
    assert [len(list_rows(project, flags)) for flags in ("--all", "web")] == [3, 2]


def test_ps_shows_the_failure_of_a_slot_without_a_running_task(project, shop):
    deploy_site(project, "v1")
    shop.wait(60)
    shop.crash("web")

    states = [row["CurrentState"].split()[0] for row in list_rows(project)]

    assert states == ["Running", "Ready", "Failed"]


def test_ps_names_the_side_of_each_task_in_a_canary(project):
    project.deploy("v1", web=CANARY)
    project.deploy("v2", "--until-paused", web=CANARY)

    table = project.skep("ps")

    assert sorted((row["Image"], row.get("Side", "")) for row in list_rows(project)) == [
        ("v1:latest", "stable"),
        ("v1:latest", "stable"),
        ("v2:latest", ""),
        ("v2:latest", ""),
        ("v2:latest", "canary"),
    ]
    assert (table.splitlines()[0].split()[-1], "\\_" in table) == ("SIDE", False)


def test_slow_rollout_names_its_time_and_then_its_bake(project):
    labels = CANARY | {"skep.rollout.steps": "25:2m,100", "skep.rollout.bake": "90s"}
    project.deploy("v1", web=labels)

    output = project.deploy("v2", web=labels)

    assert "shop_web: step 1/2 (25 %) lasts 2 min\n" in output
    assert "shop_web: step 2/2 (100 %) keeps its old tasks for 90 s: " in output


@pytest.mark.slow
def test_failed_replacement_in_a_bake_names_the_serving_revision(project, shop):
    shop.crashing_images.add(f"{BROKEN}:latest")
    labels = CANARY | {"skep.rollout.bake": "1h"}
    project.deploy("v1", web=labels)
    project.deploy("v2", "--until-paused", web=labels)
    project.skep("promote --timeout 30s", 4)

    output = project.deploy(BROKEN, "--replace --timeout 10m", 1, web=labels)

    assert "Stack shop runs the release of revision 1 " in output
    assert project.images == {"v1"}


@pytest.mark.parametrize(
    ("settings", "is_open"),
    [
        ("image: 'postgres:17', ports: ['5432:5432']", True),
        ("image: 'postgres:17', ports: ['127.0.0.1:5432:5432']", False),
        ("image: 'postgres:17', ports: ['5432:5432'], x-skep: {ingress.policy: local}", False),
        ("image: web, ports: ['5432:5432']", False),
    ],
)
def test_plan_says_that_a_published_database_is_open(project, settings, is_open):
    Path("compose.yaml").write_text(f"services: {{db: {{{settings}}}}}")

    assert ("is open on every node" in project.skep("plan --resolve-image=never")) == is_open
