"""The member's program in the stack of examples/failover. The tests share one group, in order."""

import shutil

import pytest

from tests.integration.cluster.lan import kill_all
from tests.integration.failover.faults import freeze, list_pids
from tests.integration.failover.group import SLOTS, TIMEOUT_S, prepare_group
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]

_INIT = """
psql -U "$POSTGRES_USER" -c "CREATE TABLE notes (note text)" -c "CREATE ROLE banned LOGIN"
echo "work_mem = 7MB" >>"$PGDATA/postgresql.conf"
echo "max_prepared_transactions = 3" >>"$PGDATA/postgresql.conf"
sed -i "1i local all banned reject" "$PGDATA/pg_hba.conf"
"""
_TRY_PORTS = """
import http.client, socket, ssl
socket.create_connection(("db-1", 5432), 20).close()
for port in (2379, 2380, 8008, 8009, 8010):
    tls = http.client.HTTPSConnection("db-1", port, context=ssl._create_unverified_context())
    for connection in (tls, http.client.HTTPConnection("db-1", port)):
        try:
            connection.request("GET", "/version")
            if connection.getresponse().status != 400:
                print(port, "answers")
        except (OSError, http.client.HTTPException):
            pass
"""


@pytest.fixture(scope="module")
def shared_group():
    with prepare_group() as group:
        (group.laptop / "init.sh").write_text(_INIT)
        group.service["volumes"].append("./init.sh:/docker-entrypoint-initdb.d/init.sh:ro")
        group.service["environment"]["POSTGRES_USER"] = "clerk"
        group.service["environment"] |= {"HTTPS_PROXY": "http://127.0.0.1:9", "ETCD_NAME": "other"}
        group.service["command"] += ["-c", "max_slot_wal_keep_size=32MB", "--wal-keep-size=48MB"]
        group.stack["networks"] = {"default": {"attachable": True}}
        group.deploy()
        yield group


@pytest.fixture
def group(shared_group, request):
    yield shared_group
    request.node.add_report_section("teardown", "members", shared_group.format_logs())


def add_note(group, note):
    group.query(group.wait_until_whole()[0], f"INSERT INTO notes VALUES ('{note}')")


def wait_for_note(group, note):
    group.wait_until_whole()
    wait_until(
        lambda: all(note in group.query(slot, "TABLE notes", check=False) for slot in SLOTS),
        f"all members to have {note}",
        TIMEOUT_S,
    )


def remove_stack(group):
    group.run("skep stack rm ledger")
    wait_until(
        lambda: not any(machine.get("/containers/json") for machine in group.machines),
        "the members to stop",
        TIMEOUT_S,
    )


def empty(folder):
    for entry in folder.iterdir():
        shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


def test_each_member_has_the_users_options_files_and_init_scripts(group):
    names = ("max_connections", "work_mem", "max_prepared_transactions", "wal_log_hints")
    for slot in group.wait_until_whole():
        assert group.query(slot, *(f"SHOW {name}" for name in names)) == ["120", "7MB", "3", "on"]
        assert "rejects connection" in group.exec(slot, "sh", "-c", "! psql -U banned clerk 2>&1")


def test_variables_that_would_break_etcd_reach_only_postgresql(group):
    copy = "COPY proxy FROM PROGRAM 'echo $HTTPS_PROXY'"
    statements = ("CREATE TEMP TABLE proxy (url text)", copy, "TABLE proxy")

    assert group.query(group.wait_until_whole()[0], *statements) == ["http://127.0.0.1:9"]


def test_another_container_of_the_network_reaches_only_postgresql(group):
    command = ("run", "--rm", "--network=ledger_default", "postgres:17", "/usr/bin/python3")

    assert group.machines[0].docker(*command, "-c", _TRY_PORTS).stdout == ""


def test_unsafe_settings_and_another_groups_password_are_undone(group):
    primary = group.wait_until_whole()[0]
    state = (
        "SELECT count(*) FROM pg_db_role_setting",
        "SELECT count(*) FROM pg_file_settings WHERE name = 'synchronous_commit'",
        "SELECT rolpassword FROM pg_authid WHERE rolname = 'skep_replication'",
    )
    before = group.query(primary, *state)

    targets = ("SYSTEM", "ROLE banned", "DATABASE clerk")
    group.query(primary, *(f"ALTER {target} SET synchronous_commit = off" for target in targets))
    group.query(primary, "ALTER ROLE skep_replication PASSWORD 'from a dump'")

    wait_until(lambda: group.query(primary, *state) == before, "the repairs", TIMEOUT_S)


def test_standby_that_lost_its_slot_clones_again(group):
    primary, standby, _ = group.wait_until_whole()
    slot = f"FROM pg_replication_slots WHERE slot_name = 'skep_member_{standby}'"

    with freeze(list_pids(group.homes[standby], b"postgres: skep-member: walreceiver")):
        wait_until(
            lambda: group.query(primary, f"SELECT active {slot}") == ["f"],
            "the time-out",
            TIMEOUT_S,
        )
        for _ in range(7):
            group.query(primary, "INSERT INTO notes VALUES ('missed')", "SELECT pg_switch_wal()")
        group.query(primary, "INSERT INTO notes VALUES ('last missed')", "CHECKPOINT")

    wait_for_note(group, "last missed")
    assert "clones it again" in group.read_log(standby)


def test_server_starts_although_another_process_has_the_pid_in_its_old_socket_lock(group):
    standby = group.wait_until_whole()[1]
    patroni = list_pids(group.homes[standby], b"-m\0patroni")
    leave_lock = "sleep 900 >/dev/null 2>&1 & echo $! >/var/run/postgresql/.s.PGSQL.5432.lock"

    with freeze(patroni):
        group.exec(standby, "sh", "-c", "kill -QUIT $(head -n 1 $PGDATA/postmaster.pid)")
        wait_until(lambda: not (group.find_volume(standby) / "postmaster.pid").exists(), "the stop")
        # PostgreSQL ignores the process of another user.
        container = group.find_container(standby)
        group.homes[standby].docker("exec", "--user=postgres", container, "sh", "-c", leave_lock)
        kill_all(patroni)

    add_note(group, "after the stale lock")
    wait_for_note(group, "after the stale lock")


def test_former_primary_that_cannot_rewind_keeps_a_copy_and_clones_again(group):
    former, *others = group.wait_until_whole()
    machine = group.homes[former]
    group.exec(former, "sh", "-c", "ln -sf /bin/false $(command -v pg_rewind)")
    shutil.rmtree(group.find_volume(former, is_state=True) / "diverged", ignore_errors=True)

    with freeze(list_pids(machine, b"-m\0patroni")):
        wait_until(
            lambda: "primary" in map(group.probe_role, others),
            "a failover",
            TIMEOUT_S,
        )
        group.query(former, "SET synchronous_commit = local", "INSERT INTO notes VALUES ('fork')")

    add_note(group, "after the fork")
    wait_for_note(group, "after the fork")
    assert "fork" not in group.query(former, "TABLE notes")
    assert (group.find_volume(former, is_state=True) / "diverged/PG_VERSION").exists()


def test_empty_first_member_joins_in_a_cold_start_with_a_new_secret(group):
    group.exec(group.wait_until_whole()[0], "skep-member", "switchover", "2")
    add_note(group, "before the cold start")
    remove_stack(group)
    empty(group.find_volume(1))
    empty(group.find_volume(1, is_state=True))

    group.deploy()

    wait_for_note(group, "before the cold start")


def test_member_with_a_damaged_etcd_joins_again(group):
    standby = group.wait_until_whole()[1]
    etcd = list_pids(group.homes[standby], b"etcd\0")

    with freeze(etcd):
        for path in group.find_volume(standby, is_state=True).glob("etcd/member/wal/*.wal"):
            path.write_bytes(b"damaged" * 100)
        kill_all(etcd)

    wait_until(
        lambda: "joining the group" in group.read_log(standby).partition("etcd has exited")[2],
        "the join",
        TIMEOUT_S,
    )
    add_note(group, "after the join")
    wait_for_note(group, "after the join")


def test_deploy_of_an_unsafe_option_is_refused_and_the_primary_stays(group):
    primary = group.wait_until_whole()[0]
    container = group.find_container(primary)

    group.service["command"].append("--fsync=off")
    output = group.deploy(exit_code=1)
    group.service["command"].pop()

    assert "fsync=off can lose a commit" in output
    assert group.find_container(group.wait_until_whole()[0]) == container


def test_data_of_a_single_server_is_never_overwritten_and_seeds_a_new_group(group):
    group.wait_until_whole()
    image = group.homes[1].get(f"/containers/{group.find_container(1)}/json")["Image"]
    remove_stack(group)
    docker = group.homes[1].docker
    docker("run", "-d", "--name=single", "-v", "ledger_pgdata:/var/lib/postgresql/data", image)
    insert = ("exec", "single", "psql", "-U", "clerk", "-c", "INSERT INTO notes VALUES ('alone')")
    wait_until(lambda: docker(*insert, check=False).returncode == 0, "the single server", 60)
    docker("rm", "-f", "single")

    group.deploy("--detach")
    wait_until(lambda: "a single server has run" in group.read_log(1), "the refusal", TIMEOUT_S)
    remove_stack(group)
    for slot in (2, 3):
        empty(group.find_volume(slot))
        empty(group.find_volume(slot, is_state=True))
    group.deploy()

    wait_for_note(group, "alone")
