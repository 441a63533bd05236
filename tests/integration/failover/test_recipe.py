"""PostgreSQL's recipe works in a replication group."""

import pytest

from tests.integration.failover.group import PASSWORD, SLOTS, prepare_group
from tests.manual.conftest import needs_hosts
from tests.support.s3_server import run_s3

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1500)]

LOGIN = 'for p; do PGPASSWORD=$p psql -At -h "$(hostname)" -U postgres -c "SELECT \'$p\'"; done'


def test_rotation_reaches_all_members_and_an_earlier_dump_still_loads():
    with prepare_group() as group, run_s3(group.machines[0].network) as s3:
        group.machines[0].docker("secret", "create", "s3", "-", stdin=s3.build_secret().encode())
        group.run("skep cluster label skep.backup.repository=s3")
        group.deploy()
        group.wait_until_whole()
        assert "dump lacks" not in group.run("skep volume backup ledger_pgdata")

        group.run("echo second | skep secret rotate ledger_db_password -")

        logins = [group.exec(slot, "sh", "-c", LOGIN, "sh", PASSWORD, "second") for slot in SLOTS]
        assert logins == ["second\n"] * 3
        assert "its query has passed" in group.run("skep volume trial ledger_pgdata")
