"""The guides from-compose.md, migrations.md and change-a-password.md, under steady orders."""

import pytest

from tests.integration.application.deployment import prepare_deployment
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.manual.shown_output import list_differences

pytestmark = needs_hosts


@pytest.mark.timeout(900)
def test_shop_loses_no_order_and_fails_no_request():
    with prepare_deployment() as shop:
        for version in ("1", "2", "3-broken"):
            shop.push(version)
        # These lines repeat a part of compose.yaml, so they change nothing.
        order = example("migrations.md", "order", shop.registry.names)
        (shop.laptop / "compose.override.yaml").write_text(order)
        output = shop.run(example("from-compose.md", "first"))
        assert "Warning" not in output
        assert "Hazard" not in output

        with shop.customer.shop(shop.netns):
            shop.wait_until_served("1")
            shop.check_data()

            shop.run(example("migrations.md", "release"))
            shop.wait_until_served("2")

            task_ids = shop.list_task_ids()
            broken = example("migrations.md", "broken")
            output = shop.run(broken, exit_code=1)
            assert list_differences(["migrations.md"], broken, output) == []
            assert shop.list_task_ids() == task_ids

            orders = len(shop.customer.acknowledged)
            assert int(shop.run(example("from-compose.md", "run"))) >= orders
            shop.run(example("from-compose.md", "dump"))
            assert "photo of order 1\t" in (shop.laptop / "shop.sql").read_text()

            shop.run(example("change-a-password.md", "rotate"))
            assert "Add gift wrapping" in shop.run(example("migrations.md", "rollback"))
            shop.wait_until_served("1")

            node = shop.find_machine("db").hostname
            output = shop.run(example("from-compose.md", "drain", {"$NODE": node}))
            assert f"waits for the volume shop_pgdata on {node}" in output

            shop.check_data()
            assert shop.list_migrations() == ["1", "2", "3-broken"]
