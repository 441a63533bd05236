"""`skep deploy --from`, while its source changes or is in another cluster."""

import json
import subprocess
from pathlib import Path

import pytest

from skep.api.access.credentials import TOKEN_PREFIX
from skep.client import waiting
from skep.client.main import main
from tests.fakes.scripted_daemon import serve_script
from tests.unit.skep.client.commands.project.environments import DECLARED, DEPLOY, write_context

STAGE = f"{DEPLOY} --env staging --skip-canary"
PROMOTE = "deploy --env production --from staging"


def image(number):
    return f"app:1@sha256:{str(number) * 64}"


@pytest.fixture(autouse=True)
def _declared(shop, scripted_daemon):
    Path("compose.yaml").write_text(DECLARED)
    scripted_daemon.responses["/info"] = {}


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("meanwhile", "exit_code", "release"),
    [(STAGE, 0, 3), ("rollback --env staging", 1, 2), ("stack rm --env staging", 1, 2)],
)
def test_queued_release_ships_unless_the_source_has_withdrawn_it(
    project, shop, monkeypatch, meanwhile, exit_code, release
):
    for number in (1, 2, 3):
        monkeypatch.setenv("IMAGE", image(number))
        project.skep(STAGE)
        if number < 3:
            project.skep(f"{PROMOTE} --until-paused")
    sleep = waiting.time.sleep

    def act_in_the_queue(_seconds):
        waiting.time.sleep = sleep
        monkeypatch.setenv("IMAGE", image(4))
        assert [main(line.split()) for line in (meanwhile, "promote --env production")] == [0, 0]

    waiting.time.sleep = act_in_the_queue
    project.skep(f"{PROMOTE} --queue --skip-canary", exit_code)

    assert shop.get("web").spec.TaskTemplate.ContainerSpec.Image == image(release)


def test_token_goes_only_to_the_target(project, scripted_daemon, docker_config, monkeypatch):
    tokens = {"source": set(), "target": set()}

    def record(side, body):
        def respond(handler):
            tokens[side].add(handler.headers["Authorization"])
            handler.send_response_only(200)
            handler.send_header("Connection", "close")
            handler.end_headers()
            handler.wfile.write(json.dumps(body).encode())

        return respond

    release = {"Stack": "shop-remote", "ClusterID": "far", "Images": {"web": {"Image": image(1)}}}
    monkeypatch.setenv("IMAGE", "app:1")
    monkeypatch.setenv("SKEP_TOKEN", f"{TOKEN_PREFIX}test")
    scripted_daemon.responses["/version"] = record("target", {"Version": "0.5.0"})
    with serve_script() as source:
        source.responses["/version"] = record("source", {"Version": "0.5.0"})
        source.responses["/stacks/shop-remote/release"] = record("source", release)
        write_context(docker_config, "far", source.url)

        project.skep("deploy --env production --from remote")

    assert tokens == {"source": {None}, "target": {f"Bearer {TOKEN_PREFIX}test"}}


def test_release_without_productions_hotfix_is_blocked(project, monkeypatch):
    git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.com")
    subprocess.run([*git, "init", "-q"], check=True)
    for number, name in enumerate(("production", "staging")):
        subprocess.run([*git, "checkout", "-q", "--orphan", name], check=True)
        subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", name], check=True)
        monkeypatch.setenv("IMAGE", image(number))
        project.skep(f"{DEPLOY} --env {name}")

    assert "does not include the deployed commit" in project.skep(f"{PROMOTE} --skip-canary", 1)
    Path(".git/shallow").write_text(Path(".git/refs/heads/staging").read_text())
    assert "Git cannot tell" in project.skep(f"{PROMOTE} --skip-canary")
