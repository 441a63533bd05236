"""A deploy ends with a group's settings in effect, or names the others."""

import pytest

from tests.integration.failover.group import SLOTS, TIMEOUT_S
from tests.integration.failover.ledger import run_ledger
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1800)]

_LOWER = {
    "max_connections": "50",
    "max_locks_per_transaction": "40",
    "max_wal_senders": "6",
    "max_worker_processes": "4",
    "work_mem": "8MB",
}


def test_lower_limits_apply_in_all_members_and_keep_all_rows():
    with run_ledger() as ledger:
        group = ledger.group
        ledger.settle()
        group.service["command"] = ["postgres", *(f"--{n}={v}" for n, v in _LOWER.items())]

        output = group.deploy()

        for slot in SLOTS:
            assert group.query(slot, *(f"SHOW {name}" for name in _LOWER)) == [*_LOWER.values()]
            assert group.read_log(slot).count("to lower a limit") == 1
        assert "setting" not in "".join(line for line in output.splitlines() if "Warning" in line)
        assert "not in effect" not in group.run("skep status || :")
        assert ledger.list_missing(ledger.settle()[0]) == []

        group.query(2, "ALTER SYSTEM SET work_mem = '9MB'", "ALTER SYSTEM SET jit = off")
        message = "the setting work_mem is not in effect in ledger_db.2"
        wait_until(lambda: message in group.run("skep status || :"), "the finding", TIMEOUT_S)
        group.stack["services"]["writer"]["environment"]["RELEASE"] = "2"
        assert f"Warning: {message}: " in group.deploy()
