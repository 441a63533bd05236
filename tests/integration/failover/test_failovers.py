"""The short form of the failover run: each fault once. tests/chaos has the long form."""

import random

import pytest

from tests.integration.failover.faults import FAULTS
from tests.integration.failover.ledger import run_ledger
from tests.integration.failover.rounds import OPERATIONS, run_operation, run_round
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(3600)]


def test_no_acknowledged_row_is_lost_in_any_fault_or_operation():
    chance = random.Random(1)
    with run_ledger() as ledger:
        for fault in FAULTS:
            run_round(ledger, fault, chance)
            assert ledger.list_missing(ledger.settle()[0]) == [], fault
        for operation in OPERATIONS:
            run_operation(ledger, operation)
            assert ledger.list_missing(ledger.settle()[0]) == [], operation
        # The operations have given each member a new address.
        run_round(ledger, "power-cut", chance)
        ledger.settle()
        ledger.check_members_equal()


def test_same_check_finds_lost_rows_without_synchrony_and_the_diverged_copy_has_them():
    with run_ledger(is_synchronous=False) as ledger:
        former = ledger.settle()[0]

        run_round(ledger, "partition", random.Random(1))

        missing = ledger.list_missing(ledger.settle()[0])
        assert missing != []
        segments = ledger.group.find_volume(former, is_state=True).glob("diverged/pg_wal/0*")
        log = b"".join(path.read_bytes() for path in segments)
        assert any(ack.key.encode() in log for ack in missing)
