"""A stack's status fails if a failed deploy has left nothing running, or if a service is down."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults
from tests.stateful.cluster import NODES
from tests.unit.manager.stacks.harness import BROKEN, service, stack


@pytest.fixture(autouse=True)
def _crashing_image(shop):
    shop.crashing_images.add(f"{BROKEN}:latest")


@pytest.mark.parametrize(("defaults", "exit_code"), [("0.5.0", 1), ("0.4.0", 0)])
def test_status_fails_after_a_failed_first_deploy(project, defaults, exit_code):
    project.deploy(BROKEN, f"--defaults {defaults}", 1)

    output = project.skep("status --stack shop", exit_code)

    assert "Revision 1 of stack shop has failed" in output
    assert ("No task of stack shop is running." in output) == bool(exit_code)
    assert project.skep("stack status -q shop", exit_code) == "rolled_back\n"


def test_status_after_a_rollback_succeeds_while_the_earlier_release_runs(project, shop):
    project.deploy("v1")
    project.deploy(BROKEN, exit_code=1)

    assert "rolled back" in project.skep("status --stack shop")

    lose_all_nodes(shop)
    assert "No task of stack shop is running." in project.skep("status --stack shop", 1)


def lose_all_nodes(shop):
    for node_id in NODES:
        shop.cut_off(node_id, loses_power=True)
    shop.wait(25)


@pytest.mark.parametrize(("defaults", "exit_code"), [("0.6.0", 1), ("0.5.0", 0)])
def test_status_fails_if_a_service_is_down_after_a_good_deploy(project, shop, defaults, exit_code):
    project.deploy("v1", f"--defaults {defaults}")
    project.skep("status --stack shop")

    lose_all_nodes(shop)

    output = project.skep("status --stack shop", exit_code)
    assert ("No task of shop_web, shop_worker is healthy" in output) == bool(exit_code)


def test_status_fails_if_one_service_is_down_after_a_failed_deploy(project, shop):
    shop.deploy(stack(service("web"), service("worker", "work")))
    shop.deploy(stack(service("web", BROKEN), service("worker", "work")))

    shop.plan_crashes("work", 0)
    shop.crash("worker", slot=1)
    shop.crash("worker", slot=2)
    shop.wait(60)

    assert "No task of shop_worker is healthy" in project.skep("status --stack shop", 1)


@pytest.mark.parametrize(("defaults", "exit_code"), [("0.6.0", 1), ("0.5.0", 0)])
def test_status_names_a_host_name_that_an_update_has_removed(project, shop, defaults, exit_code):
    route = {"skep.http.host": "shop.example.com", "skep.http.port": "80"}
    shop.deploy(stack(service("web", labels=route)), Defaults=StackDefaults(defaults))

    shop.update("web", service("web"))
    shop.wait(60)

    assert "no longer serves shop.example.com" in project.skep("stack status shop", exit_code)
