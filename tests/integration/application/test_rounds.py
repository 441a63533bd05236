"""The shop under steady orders, through seeded rounds of releases and faults."""

import os
import random
import secrets
from contextlib import nullcontext

import pytest

from skep.client.exit_codes import ExitCode
from tests.integration.application.deployment import SERVICES, prepare_deployment
from tests.integration.cluster.swarm import leader_of, wait_for_node_state, wait_until_settled
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = needs_hosts

SEED = int(os.environ.get("SKEP_TEST_SEED", "1"))


class Rounds:
    """An operator's actions and a cluster's faults, and the state that each must leave.

    releases:    the versions that a rollback can return to, and last the one that serves.
    migrations:  the version of each migration that must have run.
    """

    def __init__(self, shop, chance):
        self.shop, self.chance = shop, chance
        self.releases, self.migrations = ["1"], ["1"]
        self.users = ["shop_a", "shop_b"]

    def deploy(self):
        version = self._push()
        self.shop.run(f"VERSION={version} skep stack deploy")
        self.releases.append(version)

    def fail_migration(self):
        version, task_ids = self._push("-broken"), self.shop.list_task_ids()
        output = self.shop.run(f"VERSION={version} skep stack deploy", exit_code=1)
        assert 'type "no_such_type" does not exist' in output
        assert self.shop.list_task_ids() == task_ids

    def roll_back(self):
        if len(self.releases) == 1:
            self.deploy()
        if self.shop.manager.get("/stacks/shop")["Revision"]["State"] == "rolled_back":
            self.shop.run("skep stack rollback shop")  # it only takes back the failed deploy
            self.check()
        self.shop.run("skep stack rollback shop")
        self.releases.pop()

    def rotate(self):
        """Change the password, and disable the old one. The project's file keeps the first."""
        old, new = self.users
        password = secrets.token_hex(8)
        self.shop.query(f"alter role {new} password '{password}'")
        url = f"postgres://{new}:{password}@db/shop"
        self.shop.run(f"echo {url} | skep secret rotate shop_database_url -")
        self.shop.query(f"alter role {old} password null")
        self.users.reverse()

    def drain(self):
        machine = self.chance.choice(self.shop.machines)
        exit_code = ExitCode.HALTED if self._has_database(machine) else ExitCode.OK
        with self._excuse_if_database_is_on(machine):
            self.shop.run(f"skep node drain {machine.hostname}", exit_code)
            self.shop.run(f"docker node update --availability active {machine.hostname}")
            self.shop.wait_until_served(self.releases[-1])

    def lose_node(self):
        shop, machine = self.shop, self.chance.choice(self.shop.machines)
        shop.manager = next(other for other in shop.machines if other is not machine)
        with self._excuse_if_database_is_on(machine):
            with shop.customer.avoid(machine.address):
                machine.power_off()
                leader_of([other for other in shop.machines if other is not machine])
                wait_for_node_state(shop.manager, machine, "Down")
                machine.start()
                wait_until_settled(shop.machines, 3)
                wait_until(lambda: self._is_served_by(machine), "the node's published port", 120)
            shop.wait_until_served(self.releases[-1])

    def change_leader(self):
        """Kill the leader's manager during a deploy, which its successor must finish."""
        shop, version = self.shop, self._push()
        leader = leader_of(shop.machines)
        shop.manager = next(other for other in shop.machines if other is not leader)
        shop.run(f"VERSION={version} skep stack deploy --detach")
        if self.chance.random() < 0.5:
            wait_until(lambda: version in shop.list_migrations(), "the migration", 120)
        leader.kill_manager()
        shop.run("skep stack status --watch shop")
        wait_until_settled(shop.machines, 3)
        self.releases.append(version)

    def check(self):
        self.shop.wait_until_served(self.releases[-1])
        self.shop.check_data()
        assert self.shop.list_migrations() == self.migrations

    def _push(self, suffix=""):
        version = f"{len(self.migrations) + 1}{suffix}"
        self.shop.push(version)
        self.migrations.append(version)
        return version

    def _has_database(self, machine):
        """Redis is a database of the shop too. The uploads must be with one of the two."""
        return machine in (self.shop.find_machine("db"), self.shop.find_machine("redis"))

    def _excuse_if_database_is_on(self, machine):
        return self.shop.customer.expect_outage() if self._has_database(machine) else nullcontext()

    def _is_served_by(self, machine):
        curl = f"curl -s -m 2 --noproxy '*' http://{machine.address}:8080/ || true"
        return self.shop.run(curl) == self.releases[-1]


KINDS = ("deploy", "fail_migration", "roll_back", "rotate", "drain", "lose_node", "change_leader")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("count", [len(KINDS), pytest.param(50, marks=pytest.mark.soak)])
def test_no_acknowledged_order_is_lost_and_orders_fail_only_without_the_database(count):
    chance = random.Random(SEED)
    kinds = [KINDS[number % len(KINDS)] for number in range(count)]
    chance.shuffle(kinds)
    with prepare_deployment() as shop:
        shop.push("1")
        shop.run(example("from-compose.md", "first"))
        rounds = Rounds(shop, chance)
        with shop.customer.shop(shop.netns) as customer:
            rounds.check()
            print({name: shop.find_machine(name).hostname for name in SERVICES})
            for number, kind in enumerate(kinds, 1):
                getattr(rounds, kind)()
                rounds.check()
                orders = f"{len(customer.acknowledged)} orders, {customer.excused} failed"
                print(f"round {number}, {kind}: {orders}", flush=True)
