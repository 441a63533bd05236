"""A service's declared database."""

from contextlib import closing

import pytest

from manager.services.core.backup_settings import find_backup_settings
from tests.fakes import small_cluster
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import Shop, stack


@pytest.mark.parametrize(("schema", "is_plain"), [(5, True), (6, False)])
def test_dump_has_its_former_format_while_an_older_manager_may_load_it(
    monkeypatch, schema, is_plain
):
    monkeypatch.setattr(small_cluster, "SCHEMA", schema)
    with closing(Shop()) as shop:
        shop.start(stack(app("db", volume("shop_rows"), labels={"skep.database": "redis"})))

        dump = find_backup_settings(shop.view, "shop_rows", "shop").dump

    assert ("cli --rdb" in dump) is is_plain
