"""Which kept logs a request selects."""

import pytest
from msgspec.structs import replace

from agent.kept_logs.core.task_log import TaskLog, is_selected
from skep.api.types.monitoring.kept_logs import KeptLogSelector

LOG = TaskLog(
    container_id="c",
    task_id="k3v9x0gq8d3k",
    service_id="s1",
    service_name="shop_web",
    stack="shop",
    owner="shop",
    scope="red",
    removed_ns=100,
)


def test_selector_without_rights_selects_nothing():
    assert not is_selected(LOG, KeptLogSelector(service_ids={"s1"}))


@pytest.mark.parametrize(
    ("log_scope", "scopes", "has_service", "expected"),
    [
        ("red", {"shop": "red"}, False, True),
        ("red", {"shop": "blue"}, False, False),
        ("red", {"shop": "blue"}, True, False),
        ("red", {"blog": "red"}, True, False),
        ("", {"shop": "red"}, True, True),
        ("", {"shop": "red"}, False, False),
        ("", {}, True, False),
    ],
)
def test_only_the_scope_that_ran_a_task_reads_its_log(log_scope, scopes, has_service, expected):
    selector = KeptLogSelector(scopes=scopes, service_ids={"s1"} if has_service else set())

    assert is_selected(replace(LOG, scope=log_scope), selector) == expected


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"stack": "shop", "services": {"shop_web"}}, True),
        ({"stack": "blog"}, False),
        ({"stack": "blog", "service_ids": {"s1"}}, True),
        ({"services": {"s1"}}, True),
        ({"services": {"shop_web"}, "owner": ""}, False),
        ({"task": "k3v9x0gq"}, True),
        ({"task": "k3v"}, False),
        ({"task": "another-task", "service_ids": {"s1"}}, False),
        ({"removed_before_ns": 101}, True),
        ({"removed_before_ns": 99}, False),
    ],
)
def test_filters(filters, expected):
    assert is_selected(LOG, KeptLogSelector(is_unrestricted=True, **filters)) == expected
