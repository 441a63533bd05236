"""A plan shows the fields that failover adds or removes as one line."""

import pytest

from manager.services.core.spec_diff import diff_specs
from skep.api.private_texts import hide_changes
from skep.api.types.deploys.stacks import StackChange, StackDefaults
from skep.client.deploy.format import format_changes
from tests.unit.skep.client.compose.conftest import get_service

GROUP = """\
name: shop
services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["rows:/var/lib/postgresql/data"]
    x-skep: {database: postgres, failover: true}
volumes: {rows: {}, other: {}}
"""
SINGLE = GROUP.replace(", failover: true", "")
ON, OFF = "x-skep.failover: false -> true", "x-skep.failover: true -> false"


def plan(folder, old, new, defaults=StackDefaults.V0_6, hide=list):
    fields = diff_specs(*(get_service(folder.load_new(text), "db") for text in (old, new)))
    change = StackChange(Kind="service", Name="shop_db", Action="update", Fields=fields)
    return [line.strip() for line in format_changes(hide([change]), defaults)][1:]


@pytest.mark.parametrize("hide", [list, hide_changes])
def test_conversion_has_one_line(folder, hide):
    assert plan(folder, SINGLE, GROUP, hide=hide) == [ON]


@pytest.mark.parametrize("hide", [list, hide_changes])
def test_way_back_also_names_the_image_that_takes_over(folder, hide):
    lines = plan(folder, GROUP, SINGLE.replace("postgres:17", "postgis/postgis:17-3.5"), hide=hide)

    assert lines == [OFF, "image: shop-db -> postgis/postgis:17-3.5"]


def test_other_changes_of_the_same_deploy_keep_their_lines(folder):
    changed = GROUP.replace("rows:/", "other:/").replace(
        "    x-skep", "    stop_grace_period: 5m\n    user: postgres\n    x-skep"
    )

    keys = [line.partition(":")[0] for line in plan(folder, SINGLE, changed)]

    assert keys == ["x-skep.failover", "volumes[0].source", "stop_grace_period", "user"]


def test_change_of_a_group_is_no_conversion(folder):
    changed = GROUP.replace("    x-skep", "    user: postgres\n    x-skep")

    assert plan(folder, GROUP, changed) == ["user: (none) -> postgres"]


def test_older_defaults_list_each_field(folder):
    assert "Replicas: (none) -> 3" in plan(folder, SINGLE, GROUP, StackDefaults.V0_5)
