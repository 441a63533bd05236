"""A PostgreSQL group goes from version 17 to 18 under writes, and loses no acknowledged row."""

import pytest

from tests.integration.databases.upgrades import STEPS, kill_at, run_cluster, run_database
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1500)]


@pytest.fixture(scope="module")
def cluster():
    with run_cluster(has_patroni=True) as cluster:
        yield cluster


@pytest.fixture
def database(cluster):
    with run_database(cluster, has_failover=True) as database:
        yield database


def test_upgrade_forms_a_new_group_on_the_primarys_rows(database):
    database.run("skep exec db skep-member switchover 2")

    database.upgrade()

    assert database.check_rows() == 18
    assert database.query("SELECT count(*) FROM pg_stat_replication") == ["2"]
    database.check_way_back()


@pytest.mark.parametrize(
    "step", [s if s == "dump" else pytest.param(s, marks=pytest.mark.soak) for s in STEPS]
)
def test_power_cut_at_each_step_loses_no_row(database, step):
    kill_at(database, step, "power")
