"""Planned stops of real PostgreSQL members lose no acknowledged row."""

from contextlib import contextmanager

import pytest

from agent.startup.systemd import STOP_MARKER
from tests.integration.cluster.swarm import wait_until_settled
from tests.integration.failover.ledger import run_ledger
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1800)]

# TimeoutStopSec of skep.service. The switchover may take 20 s of it, and the member's stop 60 s.
_SHUTDOWN_TIMEOUT_S = 90


@contextmanager
def one_promotion(ledger):
    """Yield the members' machines, the primary's first. The block must promote once."""
    slots = ledger.settle()
    timeline = ledger.wait_for_writes().timeline
    yield [ledger.group.homes[slot] for slot in slots]
    assert ledger.list_missing(ledger.settle()[0]) == []
    assert ledger.wait_for_writes().timeline == timeline + 1


def test_update_drains_shutdown_and_way_back_keep_all_rows():
    with run_ledger() as ledger:
        group = ledger.group
        with one_promotion(ledger):
            group.service["environment"]["RELEASE"] = "2"
            group.deploy()

        with one_promotion(ledger) as (primary, standby, _):
            assert "is not running" in group.run(f"skep node drain {primary.hostname}")
            assert "cannot spare" in group.run(f"skep node drain --detach {standby.hostname}")
            group.run(f"skep node activate {standby.hostname} {primary.hostname}")

        with one_promotion(ledger) as (primary, *_):
            (primary.root / "exec" / STOP_MARKER).touch()
            primary.stop(_SHUTDOWN_TIMEOUT_S)
            primary.power_off()
            primary.power_on()
            wait_until_settled(group.machines, 3)

        assert ledger.settle()[0] != 1
        group.stack["volumes"] = {"pgdata": {}}
        group.stack["services"]["db"] = {
            "image": "postgres:17",
            "environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/db_password"},
            "secrets": ["db_password"],
            "volumes": ["pgdata:/var/lib/postgresql/data"],
            "deploy": {"replicas": 1, "labels": {"skep.database": "postgres"}},
        }
        group.deploy()
        ledger.wait_for_writes()
        assert ledger.list_missing(1) == []
        assert [slot for slot in (1, 2, 3) if group.find_container(slot)] == [1]
