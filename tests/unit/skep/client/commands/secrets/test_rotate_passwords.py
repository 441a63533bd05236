"""A rotation is rolled back only for a refusal of a database's password that it may have caused."""

from pathlib import Path

import pytest

from skep.client import waiting
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.databases import (
    database,
    deploy_slow_database,
    list_keys,
    refuse_password,
    rotate,
)
from tests.unit.manager.stacks.harness import stack
from tests.unit.skep.client.commands.project import conftest as fixtures

folder, project, shop = fixtures.folder, fixtures.project, fixtures.shop


@pytest.mark.parametrize(
    ("was_refusing", "exit_code", "key"), [(False, 1, b"old"), (True, 3, b"new")]
)
def test_rotation_stays_if_the_database_already_refused_its_password(
    project, shop, monkeypatch, was_refusing, exit_code, key
):
    db = with_container(database(secrets=("shop_key",)), Env=["POSTGRES_PASSWORD=fixed"])
    deploy_slow_database(shop, stack(db, key=b"first"))
    rotate(shop, b"old")
    if was_refusing:
        refuse_password(shop)
    shop.wait(60)
    Path("new.txt").write_text("new")

    def refuse_after_the_rotation(_seconds):
        if shop.view.secrets.find(name="shop_key").spec.Data == b"new":
            refuse_password(shop)
        shop.wait(3)

    monkeypatch.setattr(waiting.time, "sleep", refuse_after_the_rotation)

    output = project.skep("secret rotate shop_key new.txt", exit_code)

    assert list_keys(shop, "db") == [key]
    assert ("shop_db already refused its password" in output) == was_refusing
