"""docs/reference/preview-data.md with examples/shop and PostgreSQL, on three machines."""

import pytest

from tests.integration.application.copied_shop import PREVIEW_PORT, STAGING_PORT, run_staging
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]

NUMBERS = "select number from orders order by 1"
PSQL = "skep exec --environment {} db psql -XAtq -U postgres -c"


def test_preview_gets_a_cleaned_copy_with_its_own_passwords():
    with run_staging() as shop:
        shop.fetch(STAGING_PORT, 1, "-d photo")
        wait_until(lambda: shop.sql("staging", "select shipped from orders"), "the shipment", 60)
        shop.sql("staging", "insert into orders (number) values (2)")  # it never ships
        shop.run(f"{PSQL.format('staging')} \"create role analyst login password 'other'\"")
        tasks = shop.run("skep stack ps -q shop-staging | sort")
        job = example("preview-data.md", "clean")

        (shop.laptop / "clean.yaml").write_text(job.replace("from orders", "from missing"))
        output = shop.deploy("pr-1", exit_code=1)
        assert "a new dump of shop-staging_pgdata" in output
        assert 'relation "missing" does not exist' in output
        (shop.laptop / "clean.yaml").write_text(job)
        assert "an uncleaned copy -> cleaned by shop-pr-1_clean" in shop.deploy("pr-1")

        assert (shop.sql("pr-1", NUMBERS), shop.fetch(PREVIEW_PORT, 1)) == (["1"], "photo")
        roles = "select rolname, rolpassword is null from pg_authid where rolcanlogin order by 1"
        lacks_password = shop.run(f"{PSQL.format('pr-1')} '{roles}'").split()
        assert lacks_password == ["analyst|t", "postgres|f", "shop_a|f", "shop_b|t"]

        shop.sql("pr-1", "insert into orders (number) values (3)")
        shop.run("""sed -i 's/^RELEASE = "1"/RELEASE = "2"/' shop.py""")
        shop.deploy("pr-1")

        assert (shop.sql("pr-1", NUMBERS), shop.fetch(PREVIEW_PORT, "")) == (["1", "3"], "2")
        assert shop.sql("staging", NUMBERS) == ["1", "2"]
        assert shop.run("skep stack ps -q shop-staging | sort") == tasks
        assert [path for m in shop.machines for path in m.root.glob("data/volumes/skep-*")] == []
