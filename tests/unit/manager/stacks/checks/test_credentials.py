"""A plan warns of a credential only if it has found a fault."""

import pytest
from msgspec.structs import replace

from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.secrets import SecretSpec
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.databases import rotate
from tests.unit.manager.stacks.harness import service, stack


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


def with_secrets(**values):
    secrets = [SecretSpec(Name=f"shop_{name}", Data=data) for name, data in values.items()]
    web = service("web", secrets=tuple(secret.Name for secret in secrets))
    return replace(stack(web), Secrets=secrets)


@pytest.mark.parametrize(
    ("defaults", "values", "stop_count"),
    [
        (StackDefaults.V0_6, {"renamed": b"old"}, 1),
        (StackDefaults.V0_5, {"renamed": b"old"}, 1),
        (StackDefaults.V0_6, {"renamed": b"new"}, 0),
        (StackDefaults.V0_6, {"key": b"new", "fallback": b"old"}, 0),
    ],
)
def test_renamed_secret_with_a_replaced_value_stops_the_deploy(shop, defaults, values, stop_count):
    shop.deploy(with_secrets(key=b"old"), Defaults=defaults)
    rotate(shop, b"new")
    shop.wait(60)

    assert len(shop.list_stops(with_secrets(**values))) == stop_count


def test_renamed_secret_stops_no_deploy_at_an_older_level(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(with_secrets(key=b"old"), Defaults=StackDefaults.V0_5)
    rotate(shop, b"new")
    shop.wait(60)

    assert shop.list_stops(with_secrets(renamed=b"old")) == []


def test_rollback_across_a_rename_stops_at_a_replaced_value(shop):
    shop.deploy(with_secrets(former=b"old"))
    shop.deploy(with_secrets(key=b"old"))
    rotate(shop, b"new")
    shop.wait(60)

    def count_stops(**options):
        return sum(bool(h.Name) for h in shop.plan_rollback(Revision=1, **options).Hazards)

    assert (count_stops(), count_stops(RestoreSecrets=True)) == (1, 0)
