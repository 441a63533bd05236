"""docs/guides/migrations.md from its first command to its last, under steady orders."""

import pytest

from tests.integration.application.deployment import prepare_deployment
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = needs_hosts


@pytest.mark.timeout(900)
def test_shop_loses_no_order_and_fails_no_request():
    with prepare_deployment() as shop:
        for version in ("1", "2", "3-broken"):
            shop.push(version)
        output = shop.run(example("migrations.md", "first"))
        assert "Warning" not in output
        assert "Hazard" not in output

        with shop.customer.shop(shop.netns):
            shop.wait_until_served("1")
            shop.check_data()

            shop.run(example("migrations.md", "release"))
            shop.wait_until_served("2")

            task_ids = shop.list_task_ids()
            output = shop.run(example("migrations.md", "broken"), exit_code=1)
            assert '| ERROR:  type "no_such_type" does not exist' in output
            assert shop.list_task_ids() == task_ids

            orders = len(shop.customer.acknowledged)
            assert int(shop.run(example("migrations.md", "run"))) >= orders
            shop.run(example("migrations.md", "dump"))
            assert "photo of order 1\t" in (shop.laptop / "shop.sql").read_text()

            shop.run(example("migrations.md", "rotate"))
            assert "Add gift wrapping" in shop.run(example("migrations.md", "rollback"))
            shop.wait_until_served("1")

            node = shop.find_machine("db").hostname
            output = shop.run(example("migrations.md", "drain", {"$NODE": node}))
            assert f"waits for the volume shop_pgdata on {node}" in output

            shop.check_data()
            assert shop.list_migrations() == ["1", "2", "3-broken"]
