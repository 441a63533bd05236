"""The shop under steady requests, through seeded operations and faults. See development.md."""

import os
import random
import shutil
import time
from contextlib import nullcontext
from itertools import count
from pathlib import Path

import pytest

from tests.chaos.machines import FaultyMachine
from tests.chaos.networks import NETWORKS
from tests.chaos.operations import Operator
from tests.chaos.rounds import Round
from tests.chaos.traffic import Traffic
from tests.chaos.usage import compare_quarters, list_growth, sample_usage
from tests.integration.application.customer import describe_photo
from tests.integration.application.deployment import prepare_deployment
from tests.integration.cluster.cleartext import capture_cleartext
from tests.manual.conftest import needs_hosts
from tests.support.faketime import FAKETIME
from tests.support.s3_server import run_s3

MINUTES = float(os.environ.get("SKEP_CHAOS_MINUTES", "0"))
SEED = int(os.environ.get("SKEP_TEST_SEED", "1"))
NETWORK = NETWORKS[os.environ.get("SKEP_CHAOS_NETWORK", "lan")]
FAULTS, OPERATIONS = NETWORK.faults, NETWORK.operations
_LOGS = (
    Path(__file__).parents[2] / f"build/chaos/{'providers-' if NETWORK.sites else ''}seed-{SEED}"
)

pytestmark = [needs_hosts, pytest.mark.timeout(0)]


def select_faults():
    """Return the names in SKEP_CHAOS_FAULTS, which may also be `all` or `no-restarts`."""
    names = os.environ.get("SKEP_CHAOS_FAULTS", "all")
    if names in ("all", "no-restarts"):
        return [name for name, fault in FAULTS.items() if names == "all" or not fault.restarts]
    assert set(names.split(",")) <= FAULTS.keys(), f"the faults are: {', '.join(FAULTS)}"
    return names.split(",")


def select_operations():
    """Return the names in SKEP_CHAOS_OPERATIONS, which may also be `all`."""
    names = os.environ.get("SKEP_CHAOS_OPERATIONS", "all")
    selected = OPERATIONS if names == "all" else names.split(",")
    assert {*selected} <= {*OPERATIONS}, f"the operations are: {', '.join(sorted({*OPERATIONS}))}"
    return selected


def plan_rounds(faults):
    """Yield each round's random numbers, operation and fault; every fault comes once per pass."""
    operations = select_operations()
    for turn in count():
        for fault in random.Random(f"{SEED}/{turn}").sample(faults, len(faults)):
            chance = random.Random(f"{SEED}/{turn}/{fault}")
            yield chance, chance.choice(operations), fault, FAULTS[fault]


def capture_between(machines):
    """Return a capture that also looks for the orders' text; on the LAN, nothing is encrypted."""
    if not NETWORK.sites:
        return nullcontext()
    return capture_cleartext(machines[0].network, marker=describe_photo(""))


def run_rounds(shop, s3, capture, faults):
    """Return the broken invariants, and the usage after each round."""
    operator, violations, samples = Operator(shop, s3), [], []
    operator.set_up()
    end_s = time.monotonic() + 60 * MINUTES
    with Traffic(shop.machines).run(shop.netns) as traffic:
        for number, plan in enumerate(plan_rounds(faults), 1):
            this = Round(operator, traffic, *plan)
            print(f"{time.strftime('%T')} round {number}: {this.title}", flush=True)
            try:
                this.run()
                if capture is not None:
                    this.violations += [f"cleartext: {each}" for each in capture.take_findings()]
            finally:
                for violation in this.violations:
                    print("    WRONG:", violation, flush=True)
            violations += [f"round {number}: {violation}" for violation in this.violations]
            samples.append(sample_usage(shop.machines))
            if time.monotonic() > end_s:
                break
    print(f"{len(samples)} rounds, {traffic.sent} requests, {len(traffic.orders)} orders")
    print(f"{operator.repeats + operator.data.repeats} operations were repeated")
    if capture is not None:
        print(f"encrypted packets between the hosts: {dict(capture.judge.counts)}")
    return violations, samples


@pytest.mark.soak
def test_invariants_hold_under_faults():
    if not MINUTES or not FAKETIME.exists():
        pytest.skip("make test-chaos")
    faults = select_faults()
    _LOGS.mkdir(parents=True, exist_ok=True)
    with (
        prepare_deployment(FaultyMachine, NETWORK.sites) as shop,
        run_s3(shop.machines[0].network) as s3,
        capture_between(shop.machines) as capture,
    ):
        try:
            violations, samples = run_rounds(shop, s3, capture, faults)
        finally:
            for machine in shop.machines:
                shutil.copy(machine.log, _LOGS / f"{machine.hostname}.log")
    for (owner, quantity), (early, late) in compare_quarters(samples).items():
        print(f"{owner}: {quantity} {early:.0f} in the second quarter, {late:.0f} in the last")
    if not any(FAULTS[name].restarts for name in faults):
        violations += list_growth(samples)
    logs = sorted(_LOGS.glob("*.log"))
    violations += [f"{log} has a traceback" for log in logs if "Traceback" in log.read_text()]
    assert not violations, "\n".join(violations)
