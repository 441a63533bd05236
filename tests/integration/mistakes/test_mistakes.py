"""No mistake loses a row or breaks the site with the exit code 0, and each is named.

The project has no labels, and its web server has no health check. Each test prints the deploy's
output and the number of failed requests; `-rP` shows them.
"""

import re
import sys

import pytest

from tests.integration.mistakes.checks import check_site, query
from tests.integration.mistakes.table import MISTAKES
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(autouse=True)
def _return_to_good_release(shop):
    shop.customer.failures.clear()
    yield
    shop.run("git checkout -qf main; git clean -qf; skep deploy --prune")


def test_good_release_fails_no_request(shop):
    output = shop.run("sed -i 's/order {/last order {/' app.py; skep deploy")

    check_site(shop)
    assert max(shop.customer.acknowledged.copy().items())[1].startswith("last order")
    assert not re.search(r"(Hazard|Warning) \(", output)
    assert shop.customer.failures == []


@pytest.mark.parametrize("name", MISTAKES)
def test_mistake(shop, name):
    mistake, served = MISTAKES[name], len(shop.customer.acknowledged)
    shop.run(mistake.change)

    try:
        output = shop.run(f"skep deploy {mistake.flags}", 0 if mistake.is_harmless else 1)
    finally:
        if mistake.repair:
            query(shop, mistake.repair)

    check_site(shop)
    failures = shop.customer.failures.copy()
    sent = len(shop.customer.acknowledged) - served + len(failures)
    sys.stdout.write(f"{output}\n{name}: {len(failures)} of {sent} requests failed\n")
    assert re.search(mistake.cause, output), output
    assert mistake.interrupts or not failures, output
