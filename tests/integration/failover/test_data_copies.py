"""A group's data fills a single database, and that one's data a new group."""

import pytest
import yaml

from tests.integration.failover.group import SLOTS, prepare_group
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1500)]

READ = """sh -c 'PGPASSWORD={} psql -XAt -h "$(hostname)" -U postgres -c "TABLE notes"'"""


def deploy_copy(group, stack, source, **fields):
    """Deploy a database whose password is its stack's name."""
    db = {
        "image": "postgres:17",
        "environment": {"POSTGRES_PASSWORD": stack},
        "volumes": ["pgdata:/var/lib/postgresql/data"],
        "x-skep": {"database": "postgres"},
    }
    compose = {"name": stack, "services": {"db": db | fields}, "volumes": {"pgdata": None}}
    (group.laptop / "compose.yaml").write_text(yaml.safe_dump(compose))
    return group.run(f"skep deploy --resolve-image never --data-from {source} --clean-with none")


def test_data_goes_from_a_group_to_one_server_and_on_to_another_group():
    with prepare_group() as group:
        group.deploy()
        group.exec(group.wait_until_whole()[0], "skep-member", "switchover", "2")
        group.query(group.wait_until_whole()[0], "CREATE TABLE notes AS SELECT 'first'")
        beside_image = {"constraints": [f"node.hostname=={group.machines[0].hostname}"]}

        deploy_copy(group, "single", "ledger", deploy={"placement": beside_image})

        assert group.run(f"docker exec single_db.1 {READ.format('single')}") == "first\n"
        group.run("skep stack rm ledger")

        deploy_copy(
            group, "trio", "single", **{"x-skep": {"database": "postgres", "failover": True}}
        )

        rows = [group.run(f"docker exec trio_db.{slot} {READ.format('trio')}") for slot in SLOTS]
        assert rows == ["first\n"] * 3
