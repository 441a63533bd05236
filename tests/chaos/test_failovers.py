"""The long failover run, and a group under load. See development.md."""

import os
import random
import subprocess
import time
from contextlib import ExitStack
from itertools import count

import pytest

from tests.integration.cluster.cpu_weight import weigh_containers
from tests.integration.failover.faults import FAILOVER_FAULTS, FAULTS, MIXABLE_FAULTS
from tests.integration.failover.group import prepare_group
from tests.integration.failover.ledger import run_ledger
from tests.integration.failover.rounds import OPERATIONS, run_mixed_round, run_round
from tests.manual.conftest import needs_hosts

FAILOVERS = int(os.environ.get("SKEP_CHAOS_FAILOVERS") or 0)
SEED = int(os.environ.get("SKEP_TEST_SEED", "1"))
LOAD = int(os.environ.get("SKEP_CHAOS_LOAD") or 0)
_LOAD_S = 300
_BEYOND_STALLED_START_S = 200
_TAKE_ALL_CONNECTIONS = """
import sys, time
sys.path.insert(0, "/opt/skep-member/lib")
import psycopg2
connections = [psycopg2.connect(user="postgres", host="/var/run/postgresql")]
connections[0].autocommit = True
while True:
    try:
        connections.append(psycopg2.connect(connections[0].dsn))
    except psycopg2.OperationalError:
        connections[0].cursor().execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
            " WHERE usename = 'skep_replication' AND backend_type = 'client backend'"
        )
        time.sleep(0.05)
"""

pytestmark = [needs_hosts, pytest.mark.soak, pytest.mark.timeout(0)]


def plan_rounds(chance):
    """Yield faults and operations. Each pass has every fault, and every operation under a fault."""
    for _ in count():
        common = ["power-cut", "partition", "frozen-node", "frozen-patroni", "lagging-standby"]
        rounds = [(fault, "") for fault in (*FAULTS, *common, *common)]
        rounds += [(chance.choice([*MIXABLE_FAULTS]), operation) for operation in OPERATIONS]
        yield from chance.sample(rounds, len(rounds))


@pytest.mark.skipif(not FAILOVERS, reason="make test-chaos")
def test_no_acknowledged_row_is_lost_in_many_failovers():
    """A failover counts if another member took writes while the fault lasted."""
    chance, failovers = random.Random(SEED), 0
    # Each failover starts a segment of the log, and each rewind or power cut copies them all.
    with run_ledger(wal_segment_mb=1) as ledger:
        for fault, operation in plan_rounds(chance):
            print(f"{time.strftime('%T')} {fault} {operation}", flush=True)
            if operation:
                run_mixed_round(ledger, fault, operation, chance)
            else:
                print(f"    writes after {run_round(ledger, fault, chance):.1f} s")
                failovers += fault in FAILOVER_FAULTS
            assert ledger.list_missing(ledger.settle()[0]) == []
            print(
                f"    {failovers} failovers, {len(ledger.list_acks())} rows, none lost", flush=True
            )
            if failovers == FAILOVERS:
                break
        ledger.check_members_equal()


@pytest.mark.skipif(not LOAD, reason="make test-chaos")
def test_high_load_causes_no_failover():
    with run_ledger() as ledger:
        ledger.settle()
        weigh_containers(ledger.group.machines, 1)  # as on separate machines
        timeline, start_s = ledger.wait_for_writes().timeline, time.monotonic()
        with ExitStack() as stack:
            for _ in range(LOAD):
                # In one session, the kernel could schedule all of them as a single process.
                process = subprocess.Popen(
                    ["sh", "-c", "while :; do :; done"], start_new_session=True
                )
                stack.callback(stack.enter_context(process).kill)
            time.sleep(_LOAD_S)
            print(f"load {os.getloadavg()[0]:.0f}: {len(ledger.list_acks(start_s))} commits")
            ledger.wait_for_writes()
        ledger.settle()
        assert {ack.timeline for ack in ledger.list_acks(start_s)} == {timeline}


@pytest.mark.skipif(not LOAD, reason="make test-chaos")
def test_streaming_standby_that_answers_no_query_is_not_cloned_again():
    with prepare_group() as group:
        group.service["command"] += ["-c", "max_connections=25"]
        group.deploy()
        standby = group.wait_until_whole()[1]
        command = ("/usr/bin/python3", "-c", _TAKE_ALL_CONNECTIONS)

        group.homes[standby].docker("exec", "--detach", group.find_container(standby), *command)
        time.sleep(_BEYOND_STALLED_START_S)

        log = group.read_log(standby)
        assert "too many clients" in log
        assert "clones it again" not in log
