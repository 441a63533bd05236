"""One round: an operation, a fault, its healing, and the invariants."""

import json
import re
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import nullcontext

from skep.api.errors import SkepError
from tests.chaos.faults import Harm
from tests.chaos.old_disks import UNRECOVERABLE_OPERATIONS, accept_older_data, excuse_lost_orders
from tests.chaos.traffic import Route
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import leader_of, wait_until_settled
from tests.support.waiting import TIMEOUT_SCALE

# After this time, `skep status` must name the cause of an outage.
_NAMED_AFTER_S = 15
_DURATIONS_S = (3, 8, 25, 25)
_HEALED_WITHIN_S = 120 * TIMEOUT_SCALE
_POLL_S = 1
_NOT_STARTED = ("new", "pending", "assigned", "accepted", "preparing", "starting")
_ENDED = ("complete", "shutdown", "failed", "rejected", "orphaned")


class Round:
    """Runs itself, and collects the broken invariants in `violations`."""

    def __init__(self, operator, traffic, chance, operation, fault_name, fault):
        self.violations = []
        if fault.sets_back and operation in UNRECOVERABLE_OPERATIONS:
            operation = "rest"
        self._operator, self._traffic, self._chance = operator, traffic, chance
        self._shop, self._operation, self._fault = operator.shop, operation, fault
        machines, managers = self._shop.machines, self._shop.managers
        leader = leader_of(managers)
        self._victim = chance.choice([*(managers if fault.needs_manager else machines), leader])
        if fault.hits_leader:
            self._victim = leader
        self._others = [machine for machine in machines if machine is not self._victim]
        self._duration_s = max(_DURATIONS_S) if fault.hits_leader else chance.choice(_DURATIONS_S)
        self._shop.manager = chance.choice([m for m in managers if m is not self._victim])
        self._waiting_since_s = {}
        self._answers = {}
        self._began_s = 0.0
        role = " (the leader)" if leader is self._victim else ""
        self.title = f"{operation}, {fault_name} at {self._victim.hostname}{role}"
        self.title += f", {self._duration_s} s"

    def run(self):
        if self._operation != "rest":
            self._run()
            return
        self._began_s = time.monotonic()
        # Rebalancing after an earlier round also replaces tasks, and is not this fault's doing.
        self._operator.set_rebalancing(is_on=False)
        self._wait_for("the catalog", self._operator.list_differences)
        self._wait_for("the containers", self._list_orphans)
        tasks = self._list_running_tasks()
        self._run()
        is_short = self._duration_s <= self._fault.keeps_tasks_s
        if is_short and (lost := tasks - self._list_running_tasks()):
            self.violations.append(f"{len(lost)} tasks were replaced")
        self._operator.set_rebalancing(is_on=True)

    def _run(self):
        steps = getattr(self._operator, self._operation)(self._chance)
        next(steps)
        time.sleep(self._chance.uniform(0, 3))
        has_spare = self._has_spare_replica()
        excuse = nullcontext()
        if self._fault.sets_back:
            excuse = excuse_lost_orders(self._shop, self._traffic.orders, self._victim)
        self._began_s = time.monotonic()
        with excuse, self._fault.cause(self._victim, self._others, self._chance):
            self._watch_fault()
            lasted_s = time.monotonic() - self._began_s
        if lasted_s > self._duration_s + 2:
            print(f"    the fault lasted {lasted_s:.1f} s: a boot or status was slow", flush=True)
        self._wait_for("the nodes", self._list_absent_nodes)
        if self._fault.sets_back:
            accept_older_data(self._shop, self._victim)
        next(steps, None)
        self._wait_for("the application", self._list_wrong_answers)
        self._wait_for("the catalog", self._operator.list_differences)
        self._wait_for("the containers", self._list_orphans)
        self._wait_for("`skep status`", self._list_problems)
        if self._fault.drops_writes:
            self._operator.requeue_orders()
        self._shop.check_orders(self._traffic.orders.copy())
        self._check_failures(has_spare=has_spare)

    def _watch_fault(self):
        if self._fault.stops_writes and self._duration_s > _NAMED_AFTER_S:
            self._check_disk_is_noticed()
        place = "" if self._fault.harm is Harm.EVERYWHERE else self._victim.hostname
        while time.monotonic() - self._began_s < self._duration_s:
            self._check_outage_is_named(place)
            time.sleep(_POLL_S)
        if self._fault.finding and self._duration_s > _NAMED_AFTER_S:
            patterns = self._victim.hostname, self._fault.finding
            self._require_finding("the fault", self._list_problems(), patterns)

    def _check_disk_is_noticed(self):
        time.sleep(_NAMED_AFTER_S)
        hostname = self._victim.hostname
        try:
            if self._shop.manager.get(f"/nodes/{hostname}").get("ManagerStatus", {}).get("Leader"):
                self.violations.append(f"{hostname} still leads after {_NAMED_AFTER_S} s")
        except SkepError as error:
            self.violations.append(f"no manager leads after {_NAMED_AFTER_S} s: {error}")
        self._require_finding("the disk", self._list_problems(), (hostname, self._fault.finding))

    def _check_outage_is_named(self, *patterns):
        """Ask `skep status` about a long outage; judge its answer if the outage outlasts it."""
        for what, (since_s, until_s) in (
            ("failing requests", self._traffic.find_longest_outage()),
            ("a task that cannot start", self._find_longest_wait()),
        ):
            if until_s - since_s < _NAMED_AFTER_S:
                self._answers.pop(what, None)
            elif what not in self._answers:
                problems = self._list_problems()
                self._answers[what] = problems, patterns, time.monotonic()
            elif self._answers[what][2] < until_s:
                self._require_finding(what, *self._answers.pop(what)[:2])

    def _require_finding(self, what, problems, patterns):
        if not any(all(re.search(p, line, re.IGNORECASE) for p in patterns) for line in problems):
            violation = f"`skep status` does not explain {what}"
            if not any(known.startswith(violation) for known in self.violations):
                after_s = time.monotonic() - self._began_s
                self.violations.append(f"{violation} after {after_s:.0f} s: {problems}")

    def _wait_for(self, what, list_faults):
        """Wait until nothing is wrong. An outage must have a finding during this time too."""
        deadline_s = time.monotonic() + _HEALED_WITHIN_S
        while faults := list_faults():
            if time.monotonic() > deadline_s:
                self.violations.append(f"{what} did not recover: {faults}")
                return
            self._check_outage_is_named()
            time.sleep(_POLL_S)

    def _check_failures(self, *, has_spare):
        by_client = defaultdict(list)
        for failure in self._traffic.take_failures():
            by_client[failure.route, failure.hostname].append(failure)
        for (route, hostname), failures in sorted(by_client.items()):
            first_s, last_s = (failures[n].started_s - self._began_s for n in (0, -1))
            errors = sorted({failure.error for failure in failures})[:2]
            line = f"{route} at {hostname}: {len(failures)} failed"
            line += f", from {first_s:.1f} to {last_s:.1f} s: {errors}"
            if self._may_fail(route, hostname, last_s, has_spare=has_spare):
                print("   ", line, flush=True)
            else:
                self.violations.append(line)

    def _may_fail(self, route, hostname, last_s, *, has_spare):
        if self._operation == "move" and route is Route.ORDER:  # it stops a part of the shop
            return True
        if self._fault.harm is Harm.NONE or last_s > self._fault.harms_for_s:
            return False
        if self._fault.harm is not Harm.AT_THE_NODE or hostname == self._victim.hostname:
            return True
        return route is not Route.GATEWAY or not has_spare

    def _has_spare_replica(self):
        victim_id = self._victim.info()["NodeID"]
        return any(t["NodeID"] != victim_id for t in running_tasks(self._shop.manager, "catalog"))

    def _find_longest_wait(self):
        """Return since and until when a task has been seen waiting to start."""
        now_s = time.monotonic()
        try:
            tasks = self._shop.manager.get("/tasks")
        except SkepError:
            return now_s, now_s
        self._waiting_since_s = {
            task["ID"]: self._waiting_since_s.get(task["ID"], now_s)
            for task in tasks
            if task["Status"]["State"] in _NOT_STARTED and task["DesiredState"] == "running"
        }
        return min(self._waiting_since_s.values(), default=now_s), now_s

    def _list_problems(self):
        command = [sys.executable, "-m", "agent", "status", "--format=json"]
        command += ["-H", self._shop.manager.url]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if not result.stdout:
            return [result.stderr.strip()]
        problems = json.loads(result.stdout)["Problems"]
        return [f"{each['Kind']}/{each['Name']}: {each['Message']}" for each in problems]

    def _list_absent_nodes(self):
        try:
            wait_until_settled(self._shop.machines, len(self._shop.managers))
        except (AssertionError, SkepError) as error:
            return [str(error)]
        return []

    def _list_wrong_answers(self):
        versions = self._operator.versions
        return [
            f"{route} at {hostname}: {answer}"
            for (route, hostname), answer in self._traffic.list_answers(self._began_s).items()
            if answer != versions["shop" if route is Route.ORDER else "catalog"]
        ]

    def _list_running_tasks(self):
        tasks = self._shop.manager.get("/tasks")
        return {task["ID"] for task in tasks if task["Status"]["State"] == "running"}

    def _list_orphans(self):
        """Return the containers that run without a task, and the tasks that have not settled."""
        # A task that was cancelled before it got a node stays in the history as pending.
        tasks = self._shop.manager.get("/tasks")
        tasks = [t for t in tasks if t.get("NodeID") or t["DesiredState"] != "shutdown"]
        wanted = {t["ID"] for t in tasks if t["DesiredState"] == t["Status"]["State"] == "running"}
        unsettled = {t["ID"] for t in tasks if t["Status"]["State"] not in _ENDED} - wanted
        containers = {
            container["Labels"]["com.docker.swarm.task.id"]
            for machine in self._shop.machines
            for container in machine.get("/containers/json")
        }
        return sorted(unsettled | (wanted ^ containers))
