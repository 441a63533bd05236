"""The way back to one server, when the first member dies before it can release its data."""

import pytest

from tests.integration.failover.faults import freeze, list_pids
from tests.integration.failover.group import TIMEOUT_S, prepare_group
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1500)]

# A stopping member runs `pg_ctl -D PGDATA status` just before its release.
_DIE_AS_STANDBY = """
path=$(command -v pg_ctl)
mv $path $path.real
cat >$path <<'END'
#!/bin/sh
[ "$3" = status ] || exec pg_ctl.real "$@"
touch "$2/standby.signal" /var/lib/skep-member/killed
kill -9 $PPID
END
chmod 755 $path
"""


def rewind_first_member(group):
    group.exec(group.wait_until_whole()[0], "skep-member", "switchover", "1")
    group.wait_until_whole()
    with freeze(list_pids(group.homes[1], b"-m\0patroni")):
        wait_until(lambda: "primary" in map(group.probe_role, (2, 3)), "a failover", TIMEOUT_S)
        group.query(1, "SET synchronous_commit = local", "INSERT INTO notes VALUES ('fork')")
    group.wait_until_whole()
    assert "pg_rewind: Done!" in group.read_log(1)


def test_undeclared_server_writes_after_the_first_member_was_rewound_and_killed():
    with prepare_group() as group:
        group.deploy()
        group.query(group.wait_until_whole()[0], "CREATE TABLE notes AS SELECT 'first'")
        rewind_first_member(group)
        group.exec(1, "sh", "-ec", _DIE_AS_STANDBY)
        group.stack["volumes"] = {"pgdata": {}}
        group.stack["services"]["db"] = {
            "image": "postgres:17",
            "environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/db_password"},
            "secrets": ["db_password"],
            "volumes": ["pgdata:/var/lib/postgresql/data"],
            "healthcheck": {"test": "pg_isready", "start_period": "5m", "start_interval": "1s"},
            "deploy": {"replicas": 1},
        }

        group.deploy()

        assert (group.find_volume(1, is_state=True) / "killed").exists()
        group.query(1, "INSERT INTO notes VALUES ('alone')")
        assert group.query(1, "TABLE notes", "TABLE pg_replication_slots") == ["first", "alone"]
