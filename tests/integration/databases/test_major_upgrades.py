"""A single PostgreSQL goes from version 17 to 18 under writes, and loses no acknowledged row."""

import pytest

from tests.integration.databases.upgrades import STEPS, kill_at, run_cluster, run_database
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def cluster():
    with run_cluster(has_patroni=False) as cluster:
        yield cluster


@pytest.fixture
def database(cluster):
    with run_database(cluster, has_failover=False) as database:
        yield database


def test_upgrade_keeps_rows_accounts_and_settings_and_the_old_data_can_return(database):
    database.query("CREATE ROLE reader LOGIN PASSWORD 'of-reader'")
    database.query("ALTER SYSTEM SET work_mem = '9MB'")

    output = database.upgrade()

    assert "it now stops for about" in output
    assert database.check_rows() == 18
    assert database.query("SHOW work_mem") == ["9MB"]
    database.run("skep exec db psql postgres://reader:of-reader@db/postgres -c 'SELECT 1'")
    assert "which cannot read the files" in database.upgrade(exit_code=1, version=17)
    assert "it keeps PostgreSQL 18" in database.run("skep rollback")
    database.check_way_back()


def test_failed_rehearsal_stops_nothing(database):
    task = database.run("skep ps -q db")
    database.db["command"] = ["postgres", "-c", "no_such_setting=1"]

    output = database.upgrade(exit_code=1)

    assert 'unrecognized configuration parameter "no_such_setting"' in output
    assert (database.check_rows(), database.run("skep ps -q db")) == (17, task)


def test_server_that_fails_its_health_check_stops_nothing(database):
    task = database.run("skep ps -q db")
    database.db["healthcheck"] = {"test": "false", "interval": "1s", "start_period": "1s"}

    assert "starting the new server without a network" in database.upgrade(exit_code=1)

    assert (database.check_rows(), database.run("skep ps -q db")) == (17, task)


@pytest.mark.parametrize("step", STEPS)
def test_power_cut_at_each_step_loses_no_row(database, step):
    kill_at(database, step, "power")


@pytest.mark.soak
@pytest.mark.parametrize("step", STEPS)
def test_new_leader_finishes_the_upgrade(database, step):
    assert kill_at(database, step, "leader") == "deployed"
