"""Volumes with the label `skep.from-image`."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults
from tests.unit.manager.stacks.releases import release


def test_reader_follows_the_release_and_its_rollback(shop):
    def read():
        [mount] = shop.get("nginx").spec.TaskTemplate.ContainerSpec.Mounts
        return mount.Source[-1], mount.ImageOptions.Subpath, mount.ReadOnly

    shop.deploy(release(1), Defaults=StackDefaults.V0_5)
    shop.deploy(release(2))
    assert read() == ("2", "app/static", True)
    assert shop.plan(release(2)).Changes == []

    shop.roll_back()
    assert read() == ("1", "app/static", True)


def test_label_on_a_volume_in_use_needs_consent(shop):
    shop.deploy(release(1, owner=""), Defaults=StackDefaults.V0_5)

    assert any(hazard.Name.startswith("data:") for hazard in shop.plan(release(1)).Hazards)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"owner": "wbe"}, "has no service wbe"),
        ({"owner": "other"}, "must mount the whole volume"),
        ({"path": "/var/lib/mysql"}, "keeps a database"),
    ],
)
def test_unsuitable_service_is_refused(shop, options, error):
    assert error in shop.plan(release(1, **options)).Errors[0]


def test_consent_given_before_the_build_holds_for_the_built_digest(shop):
    shop.deploy(release(1, owner=""))

    assert shop.list_stops(release(2)) == shop.list_stops(release(3)) != []


def test_plan_and_deploy_name_a_node_that_does_not_fetch_the_mounted_image(shop):
    def select(result):
        return [text.partition(":")[0] for text in result.Warnings if "before 0.5.0" in text]

    assert select(shop.plan(release(1))) == []
    shop.agents["w1"].wire_version = 3
    shop.agents["w1"].connect(shop.leader)
    shop.wait(1)

    assert select(shop.plan(release(1))) == select(shop.start(release(1))) == ["service shop_nginx"]
