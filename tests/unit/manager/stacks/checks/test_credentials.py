"""A plan warns of a credential only if it has found a fault."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack


def list_kinds(remarks):
    return [remark.Kind for remark in remarks if remark.Kind == "credential"]


@pytest.mark.parametrize(
    ("defaults", "hazards", "notes"), [(StackDefaults.V0_5, 2, 0), (StackDefaults.V0_6, 0, 2)]
)
def test_changed_credential_that_no_database_reads_is_a_note(shop, defaults, hazards, notes):
    def release(value):
        web = app("web", volume("files", "/files"), secrets=("shop_key",))
        return stack(with_container(web, Env=[f"ADMIN_PASSWORD={value}"]), key=value.encode())

    shop.deploy(release("first-value"), Defaults=defaults)

    plan = shop.plan(release("second-value"))

    assert (len(list_kinds(plan.Hazards)), len(list_kinds(plan.Notes))) == (hazards, notes)


@pytest.mark.parametrize(
    ("variable", "blocks"),
    [
        ("URL=postgres://shop:in-the-file@db/shop", False),
        ("DB_PASSWORD=in-the-file", False),
        ("URL=postgres://shop:changed-by-hand@db/shop", True),
        ("POSTGRES_PASSWORD=in-the-file", True),
    ],
)
def test_declaration_blocks_unless_a_running_client_has_the_password(shop, variable, blocks):
    def release(labels):
        db = app("db", volume("rows", "/var/lib/postgresql/data"), image="postgres", labels=labels)
        db = with_container(db, Env=["POSTGRES_PASSWORD=in-the-file"])
        return stack(db, with_container(app("web"), Env=[variable]))

    shop.deploy(release({}))

    assert bool(shop.list_stops(release({"skep.database": "postgres"}))) == blocks
