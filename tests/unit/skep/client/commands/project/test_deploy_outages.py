"""A deploy succeeds only if its unchanged services run too, but is not rolled back for them."""

import json
from pathlib import Path

import pytest

from skep.client import waiting
from tests.unit.manager.stacks.harness import CANARY

pytestmark = pytest.mark.slow


def deploy(project, image, flags="", exit_code=0, labels=None):
    web = {"image": image, "deploy": {"labels": labels or {}}}
    worker = {"image": "worker", "deploy": {"restart_policy": {"condition": "any", "delay": "20s"}}}
    Path("compose.yaml").write_text(json.dumps({"services": {"web": web, "worker": worker}}))
    return project.skep(f"deploy --resolve-image=never {flags}", exit_code)


@pytest.mark.parametrize(
    ("defaults", "labels", "exit_code", "state"),
    [("0.5.0", {}, 1, "deployed"), ("0.5.0", CANARY, 1, "paused"), ("0.4.0", {}, 0, "deployed")],
)
def test_unchanged_service_in_a_crash_loop(project, shop, defaults, labels, exit_code, state):
    deploy(project, "v1", f"--defaults {defaults}", labels=labels)
    break_worker(shop)

    output = deploy(project, "v2", "--until-paused", exit_code, labels)

    assert ("No task of shop_worker is healthy" in output) == bool(exit_code)
    assert shop.revision.State == state


def test_deploy_waits_for_an_unchanged_service_that_restarts(project, shop):
    deploy(project, "v1")
    shop.wait(60)
    shop.crash("worker")

    deploy(project, "v2")

    assert "0/1" not in project.skep("stack status shop")


def break_worker(shop):
    shop.plan_crashes(shop.images["worker"][0], 4)
    shop.crash("worker")
    shop.wait(60)


def test_rollback_only_warns_since_a_retry_would_go_further_back(project, shop):
    for image in ("v1", "v2"):
        deploy(project, image)
    break_worker(shop)

    output = project.skep("rollback")

    assert "Warning: no task of shop_worker is healthy" in output
    assert "runs the release of revision 1" in output


def test_next_deploy_does_not_hide_the_outage(project, shop, monkeypatch):
    deploy(project, "v1")
    break_worker(shop)

    def deploy_meanwhile(_seconds):
        if (shop.revision.Number, shop.revision.State) == (2, "deployed"):
            deploy(project, "v3", "--detach")
        shop.wait(3)

    monkeypatch.setattr(waiting.time, "sleep", deploy_meanwhile)

    assert "No task of shop_worker is healthy" in deploy(project, "v2", exit_code=1)
