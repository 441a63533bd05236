"""Rollbacks after a deploy, a release or a rotation with a wrong password."""

import pytest

from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.stacks.core.refusals import HazardsNotAccepted
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.harness import BROKEN, CANARY, service, stack


def release(image, password, labels=None):
    """Return a stack that has the password in a variable and in a secret."""
    web = service("web", image, labels=labels, secrets=("shop_key",))
    worker = service("worker", secrets=("shop_key",))
    return stack(with_container(web, Env=[f"PASS={password}"]), worker, key=password.encode())


def running(shop):
    containers = [task.spec.ContainerSpec for task in live_tasks(shop.view, shop.get("web"))]
    [result] = {
        (c.Image, *c.Env, shop.view.secrets.get(c.Secrets[0].SecretID).spec.Data)
        for c in containers
    }
    return result


@pytest.mark.slow_cases
@pytest.mark.parametrize("wait_s", [0, 2, 10, 300])
def test_rollback_after_a_failing_deploy_ends_on_the_working_password(shop, wait_s):
    shop.deploy(release("v1", "leaked"))
    shop.deploy(release("v2", "right"))
    shop.start(release(BROKEN, "wrong"))
    shop.wait(wait_s)

    shop.roll_back()

    assert running(shop) == ("v2", "PASS=right", b"right")


def test_failed_watch_period_names_the_kept_credentials_and_stops_an_empty_rollback(shop):
    labels = {"skep.auto-rollback": "10m"}
    shop.deploy(release("v1", "right", labels))
    shop.deploy(release("v2", "wrong", labels))
    shop.plan_crashes("v2", 1)
    shop.crash("web")
    shop.wait(300)

    assert "its new credentials stay (PASS, secret shop_key)" in shop.revision.Reason
    with pytest.raises(HazardsNotAccepted, match="this rollback changes nothing"):
        shop.roll_back()
    assert shop.roll_back(RestoreSecrets=True) is DeployState.DEPLOYED
    assert running(shop) == ("v1", "PASS=right", b"right")


def start_rotation(shop, **options):
    for image in ("v1", "v2"):
        shop.deploy(release(image, "old", CANARY), SkipCanary=True, **options)
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"new", SYSTEM))
    shop.wait(60)


def abort_rotation(shop, **options):
    start_rotation(shop, **options)
    shop.control("web", RolloutCommand.ABORT)
    shop.wait(60)


@pytest.mark.parametrize(("restores", "key"), [(True, b"old"), (False, b"new")])
def test_rollback_after_an_aborted_rotation_stops_until_a_flag_chooses(shop, restores, key):
    abort_rotation(shop)

    with pytest.raises(HazardsNotAccepted, match="rolled back from the newest version"):
        shop.roll_back()
    shop.roll_back(RestoreSecrets=restores)

    assert running(shop) == ("v1", "PASS=old", key)


def test_aborted_rotation_stops_no_rollback_with_older_defaults(shop):
    abort_rotation(shop, Defaults=StackDefaults.V0_4)

    assert shop.roll_back() is DeployState.DEPLOYED


@pytest.mark.parametrize(("restores", "key"), [(True, b"old"), (False, b"new")])
def test_rollback_during_a_rotations_canary_stops_until_a_flag_chooses(shop, restores, key):
    start_rotation(shop)

    with pytest.raises(HazardsNotAccepted, match="only its canary has the newest version"):
        shop.roll_back()
    shop.roll_back(RestoreSecrets=restores)

    assert running(shop) == ("v1", "PASS=old", key)


@pytest.mark.parametrize(("restores", "password"), [(None, "new"), (True, "old")])
def test_password_of_a_superseded_deploy_goes_back_only_on_request(shop, restores, password):
    shop.deploy(release("v1", "old"))
    shop.start(release("v2", "new"))
    shop.wait(2)
    shop.update("web", with_container(shop.get("web").spec, Image="v3"))
    shop.wait(120)
    assert shop.revision.State is DeployState.SUPERSEDED

    shop.roll_back(RestoreSecrets=restores)

    assert running(shop) == ("v1", f"PASS={password}", password.encode())
