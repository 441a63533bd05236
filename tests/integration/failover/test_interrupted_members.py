"""The data that a killed member leaves behind, with real PostgreSQL in one container."""

import shlex

import pytest

from agent.databases.core.successor import add_release
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest
from tests.integration.failover.group import TIMEOUT_S
from tests.integration.failover.images import CONTEXT, save_member_bases
from tests.integration.node.conftest import new_node, with_busybox
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]

# The member's data is in PGDATA, and its peer is a primary on port 5433.
_SETUP = r"""
export PGDATA=/scratch/own PYTHONPATH=/opt/skep-member PATH=/scratch/bin:$PATH
export PGCTLTIMEOUT=300
mkdir /scratch/own /scratch/bin /dev/shm/skep-member
chmod 700 /scratch/own
sql() { psql -XAtq -vON_ERROR_STOP=1 "$@"; }
ctl() { pg_ctl "$@" >&2; }
member() {
    /usr/bin/python3 -B -c "
from skep.postgres_member import commands, data_directory, seed, settings
config = settings.MemberConfig('db', 1, '$PGDATA')
data = data_directory.DataDirectory('$PGDATA')
settings.write_base_files(config)
$1"
}
clone() { member "commands.clone(config, ['--connstring=port=5433'])"; }
rewind() { member "commands.rewind(config, ['-D', '$PGDATA', '--source-server', 'port=5433'])"; }
diverge() {
    clone; ctl start; ctl promote; sql -c "INSERT INTO notes VALUES ('fork')"; ctl stop
    sql -p 5433 -c "INSERT INTO notes VALUES ('second')"
}
kill_member_after() {
    printf '#!/bin/sh\n%s "$@"\ncase $* in *dry-run) ;; *) kill -9 $PPID ;; esac' \
        /usr/lib/postgresql/$PG_MAJOR/bin/$1 >/scratch/bin/$1
    chmod +x /scratch/bin/$1
}
rebuild() {
    rm -rf /var/lib/skep-member/*
    member "data.recover(); seed.prepare(data, 'secret'); print('seeded')" 2>&1 | tail -n 1
}
initdb -N -D /scratch/peer >&2
printf 'wal_log_hints = on\nwal_keep_size = 128MB\n' >>/scratch/peer/postgresql.conf
ctl start -D /scratch/peer -o '-p 5433'
sql -p 5433 -c "CREATE TABLE notes AS SELECT 'first' AS note"
"""
# A busy primary writes log after pg_rewind has listed its files.
_REWIND_WITHOUT_LAST_LOG = """
sql -p 5433 -c 'SELECT pg_switch_wal()' -c "INSERT INTO notes VALUES ('third')" >&2
rewind
rm $PGDATA/pg_wal/$(sql -p 5433 -c 'SELECT pg_walfile_name(pg_current_wal_lsn())')
"""
_DEMOTE_AND_KILL = """
clone; ctl start; ctl promote
sql -c "INSERT INTO notes VALUES ('last')" >&2
for name in skep_member_2 own; do
    sql -c "SELECT pg_create_physical_replication_slot('$name', true)" >&2
done
ctl stop -m immediate; touch $PGDATA/standby.signal; ctl start; ctl stop -m immediate
member "data.mark()"
"""


@pytest.fixture(scope="module")
def run():
    config = ContainerConfig(Env=["PGDATA=/scratch/own"], Cmd=["pg_ctl", "start"])
    request = add_release(ContainerCreateRequest(), config)
    successor = f"successor() {{ {shlex.join([*request.Entrypoint, *request.Cmd])}; }}"
    flags = ["--rm", "--init", "--network=none", "--user=postgres"]
    # Not /tmp: the image has its programs at the path of the checkout, which may be there.
    flags += ["--tmpfs=/scratch:exec,mode=1777", "--tmpfs=/var/lib/skep-member:mode=1777"]
    flags += [f"--volume={CONTEXT}:/opt/skep-member/skep/postgres_member:ro"]

    def run_script(*lines):
        command = ("sh", "-ec", "\n".join([_SETUP, successor, *lines]))
        return node.docker("run", *flags, "postgres:17", *command, timeout_s=TIMEOUT_S).stdout

    with with_busybox(new_node()) as node:
        node.docker("load", stdin=save_member_bases(), timeout_s=TIMEOUT_S)
        yield run_script


def test_successor_of_a_killed_standby_writes_and_keeps_only_the_users_slots(run):
    output = run(
        _DEMOTE_AND_KILL,
        "successor >&2",
        "sql -c \"INSERT INTO notes VALUES ('alone')\" -c 'TABLE notes'",
        "sql -c 'SELECT slot_name FROM pg_replication_slots' -c 'SHOW synchronous_standby_names'",
    )

    assert output.split() == ["first", "last", "alone", "own"]


def test_successor_that_the_user_later_makes_a_standby_stays_one(run):
    output = run(
        "clone; member 'data.mark()'; successor >&2; ctl stop",
        "touch $PGDATA/standby.signal; successor >&2; sql -c 'SELECT pg_is_in_recovery()'",
    )

    assert output == "t\n"


@pytest.mark.parametrize(
    "script",
    [
        "kill_member_after pg_basebackup; clone || true",
        "diverge; kill_member_after pg_rewind; rewind || true",
        f"diverge; {_REWIND_WITHOUT_LAST_LOG}",
        f"diverge; {_REWIND_WITHOUT_LAST_LOG} ctl start -o --hot_standby=off; ctl stop",
    ],
    ids=["clone", "rewind", "before-replay", "replay"],
)
def test_no_group_and_no_successor_starts_from_an_unfinished_copy(run, script):
    output = run(script, "rebuild", "member 'data.mark()'; successor >&2 || echo no server")

    assert "is not a whole database" in output
    assert output.endswith("no server\n")


def test_group_forms_from_a_rewound_member_that_has_caught_up(run):
    output = run(
        "diverge; rewind; ctl start -o --primary_conninfo=port=5433",
        "ctl stop -m immediate; rebuild; ctl start; sql -c 'TABLE notes'",
    )

    assert output.split() == ["seeded", "first", "second"]
