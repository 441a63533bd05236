"""One fault of a group, alone or during an operation, until the group is whole again."""

import time
from contextlib import contextmanager

from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import wait_until_settled
from tests.integration.failover.faults import FAILOVER_FAULTS, FAULTS
from tests.integration.failover.group import SERVICE, TIMEOUT_S
from tests.support.waiting import wait_until

# Longer than the primary's lock lasts.
_MIXED_FAULT_S = 30


def run_round(ledger, fault, chance):
    """Keep a fault until writes succeed again; return the seconds that this took."""
    primary, *standbys = ledger.settle()
    chance.shuffle(standbys)
    timeline = ledger.wait_for_writes().timeline
    start_s = time.monotonic()
    with FAULTS[fault](ledger, [primary, *standbys]):
        if fault in FAILOVER_FAULTS:
            write = ledger.wait_for_writes(standbys, after_timeline=timeline, since_s=start_s)
            assert ledger.group.read_roles(standbys[0])[primary] != "primary"
        else:
            write = ledger.wait_for_writes([primary, standbys[1]])
    wait_until_settled(ledger.group.machines, 3)
    return write.end_s - start_s


def run_mixed_round(ledger, fault, operation, chance):
    """Cause a fault at a random moment of an operation. Two members may be down, so writes stop."""
    slots = ledger.settle()
    with OPERATIONS[operation](ledger.group, slots):
        time.sleep(chance.uniform(0, 20 if operation == "update" else 4))
        with FAULTS[fault](ledger, [chance.choice([slots[0], *slots])]):
            time.sleep(_MIXED_FAULT_S)
        wait_until_settled(ledger.group.machines, 3)


def run_operation(ledger, operation):
    """Run an operation without a fault, until the primary has moved."""
    slots = ledger.settle()
    timeline = ledger.wait_for_writes().timeline
    with OPERATIONS[operation](ledger.group, slots):
        ledger.wait_for_writes(slots[1:], after_timeline=timeline)


@contextmanager
def _update(group, _slots):
    def list_ids():
        return {task["ID"] for task in running_tasks(group.machines[0], SERVICE)}

    former = list_ids()
    group.run(f"docker service update --detach --force --update-failure-action continue {SERVICE}")
    yield
    wait_until(lambda: len(list_ids() - former) == 3, "the update", 2 * TIMEOUT_S)


@contextmanager
def _drain(group, slots):
    name, container = group.homes[slots[0]].hostname, group.find_container(slots[0])
    group.run(f"docker node update --availability drain {name}")
    yield
    wait_until(lambda: group.find_container(slots[0]) != container, "the drain", TIMEOUT_S)
    group.run(f"docker node update --availability active {name}")


@contextmanager
def _switch_over(group, slots):
    container = group.find_container(slots[0])
    group.homes[slots[0]].docker(
        "exec", "--detach", container, "skep-member", "switchover", str(slots[1])
    )
    yield


OPERATIONS = {"update": _update, "drain": _drain, "switchover": _switch_over}
