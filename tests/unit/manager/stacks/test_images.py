"""A stack's plan, deploy and rollback verify and pin the images that they change."""

import pytest

from manager.services.update import update_service
from manager.stacks.core.refusals import StackRefused
from manager.trust.admission import ImageChanged
from manager.trust.core.checks import get_image, with_image
from manager.trust.policy import apply_policy
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict
from skep.api.types.deploys.stacks import DeployState
from tests.support.trust_policies import policy
from tests.unit.manager.stacks.harness import service, stack

V1, V2 = "reg.test/web:1", "reg.test/web:2"


@pytest.fixture
def registry(shop):
    return shop.call(shop.env.open_image_verifier())


def apply(shop, rule="refuse release"):
    shop.call(apply_policy(shop.env, policy({"reg.test/*": rule})))


def test_unsigned_image_refuses_the_whole_stack(shop, registry):
    registry.push(V1, "release")
    registry.push(V2)
    apply(shop)
    spec = stack(service("web", V1), service("db", V2))
    (fault,) = shop.plan(spec).Errors
    assert fault.startswith("service shop_db: the trust policy refuses image")
    with pytest.raises(StackRefused):
        shop.start(spec)
    assert len(shop.view.services) == 0


def test_warn_mode_deploys_with_a_warning(shop, registry):
    apply(shop, "warn release")
    (warning,) = shop.start(stack(service("web", V1))).Warnings
    assert warning.startswith("service shop_web: the trust policy warns of image")


def test_same_file_and_a_rollback_need_no_registry(shop, registry):
    first, second = registry.push(V1, "release"), registry.push(V2, "release")
    apply(shop)
    shop.deploy(stack(service("web", V1)))
    shop.deploy(stack(service("web", V2)))
    assert set(shop.images["web"]) == {second}
    registry.is_down = True
    assert shop.start(stack(service("web", V2))).IsUnchanged
    assert shop.roll_back() is DeployState.DEPLOYED
    assert set(shop.images["web"]) == {first}


def test_rollback_to_an_unsigned_image_is_refused(shop, registry):
    shop.deploy(stack(service("web", V1)))
    shop.deploy(stack(service("web", V2)))
    apply(shop)
    with pytest.raises(StackRefused, match="the trust policy refuses"):
        shop.roll_back()
    signed = registry.push(V1, "release")
    shop.roll_back()
    assert set(shop.images["web"]) == {signed}


def test_tag_that_moves_after_the_plan_makes_the_plan_outdated(shop, registry):
    registry.push(V1, "release")
    registry.push(V2, "release")
    apply(shop)
    shop.deploy(stack(service("web", V1)))
    plan = shop.plan(stack(service("web", V2)))
    registry.push(V2, "release")
    with pytest.raises(Conflict, match="plan again"):
        shop.start(stack(service("web", V2)), PlanID=plan.ID)


def test_image_that_changes_during_a_deploy_is_not_replaced_unchecked(shop, registry, monkeypatch):
    signed, verify = registry.push(V1, "release"), registry.verify
    registry.push(V2, "release")
    apply(shop)
    shop.deploy(stack(service("web", V1)))
    spec = stack(service("web", V1), service("db", V2))

    async def update_web_and_verify(*arguments):
        monkeypatch.undo()
        web = shop.view.services.find(name="shop_web")
        await update_service(
            shop.env, web.id, web.meta.version_index, with_image(web.spec, V2), "", SYSTEM
        )
        return await verify(*arguments)

    monkeypatch.setattr(registry, "verify", update_web_and_verify)
    with pytest.raises(ImageChanged):
        shop.start(spec)

    shop.deploy(spec)  # as the route does
    assert get_image(shop.view.services.find(name="shop_web").spec) == signed
