"""The defaults that a remedy suggests."""

from contextlib import closing

import pytest

from manager.state.queries.compatibility import suggest_defaults_flag
from skep.api.compatibility import CompatibilityLevel
from tests.unit.manager.stacks.harness import Shop


@pytest.mark.parametrize(("level", "defaults"), [("0.3.0", "0.4.0"), ("0.5.0", "0.5.0")])
def test_suggested_defaults_follow_the_level_of_the_cluster(level, defaults):
    with closing(Shop()) as shop:
        shop.set_level(CompatibilityLevel(level))

        assert suggest_defaults_flag(shop.view) == f"--defaults {defaults}"
