"""The rules that must hold on the machines at every moment. They never read the store."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from enum import StrEnum

from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.held_files import iter_foreign_files
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.reservations import compute_free
from tests.sim.cluster.shop import CACHE, DATA, DATABASE, MIGRATION, PORT, WEB

# A leader notices a lost node within three heartbeats of 5 s, and their jitter.
_NOTICE_S = 20.0
_RECONNECT_S = 30.0  # within this time after the last fault, each node has a session again


class Rule(StrEnum):
    """The rules' names. Other modules of this folder check some of them."""

    ONE_WRITER = "a database has one writer"
    PERMITTED_WRITERS = "a volume never has two writers outside a permitted set"
    DATA_STAYS = "a database starts only with all its data"
    ONE_MOMENT = "a database starts only on volumes from one moment"
    CHOSEN_DATA = "no recovery returns to other data than the operator has last chosen"
    LAST_BACKUP = "a restore that names no snapshot takes the last acknowledged backup"
    UPLOADS_STAY = "a takeover has all copied uploads, and the others are kept and reported"
    DATABASE_STAYS = "only a drain of its node stops a database"
    CLIENTS_LEAVE_FIRST = "a drain stops a database once its clients run elsewhere"
    LOCKOUT_IS_NAMED = "a rotation says whether it has locked a database's clients out"
    BACKUP_ENDS_WITH_DEPLOY = "a deploy that gives up leaves no backup running"
    RESTART_KEEPS_DATA = "an orderly restart of a daemon leaves no data behind"
    ONE_MIGRATION = "one migration runs at a time"
    RUNS_TAKE_TURNS = "the runs of a scheduled job never overlap, retries included"
    SUCCESS_IS_TRUE = "a finished deploy names exactly the services of its stack that are down"
    SUCCESS_KEEPS_SITE = "a command that ends with 0 leaves a working site working"
    OLD_RELEASE_STAYS = "a failed change leaves the old release serving"
    REASON_IS_TRUE = "a failed deploy blames no change that nobody has made"
    MEMBER_IS_SPARED = "a planned stop takes neither a group's primary, nor a second member"
    GROUP_KEEPS_WRITES = "a single server starts only on the data of its group's last primary"
    PREVIEW_LASTS = "a stack keeps its volumes for its whole time to live"
    SHARED_DATA_STAYS = "no expiry deletes an external volume, or one that another service mounts"
    PREVIEW_IS_NEW = "a preview never starts on the data of an earlier one"
    STATUS_IS_TRUE = "status has a problem once the application has been broken for 10 s"
    STATUS_RECOVERS = "status has no present problem 30 s after the last fault"
    NO_LOST_REQUEST = "without faults, no request is lost"
    CONTAINERS_STAY = "a short fault of the control plane stops no container"
    CUT_KEEPS_TASKS = "a cut of up to 10 s stops no task, and starts only stateless tasks"
    STAND_INS_RUN = "a lost node's stateless tasks run elsewhere before the node is down"
    NO_OVERCOMMIT = "the containers of a machine reserve no more than it has"
    FITTING_TASK_RUNS = "a task runs if a node has room for it"
    OWN_FILES_ONLY = "a node holds only the secrets and configs of its own tasks"
    FAILED_CANARY_ENDS = "a failed canary loses its traffic and is never promoted, also at a gate"
    CANARY_WAITS = "a sound canary waits at its gate, and is released once it is promoted"
    LEFT_DATA_IS_NAMED = "status names data that was left behind, and no other"
    CLONE_IS_IDLE = "a clone runs no task and no manager"
    CLONE_IS_NAMED = "within 30 s, a clone is refused, and status names both machines"
    SETBACK_IS_NAMED = "status names the homes that have gone back in time, and no others"
    PROCESSES_STAY = "a daemon or a manager fails only with its disk"
    DISK_IS_NAMED = "within 15 s, a node with a dead or hung disk is named, and gets no tasks"
    LEADER_WRITES = "within 15 s, a leader with a dead or hung disk is replaced"
    OLD_DISK_CATCHES_UP = "a machine that boots from a snapshot catches up without help"
    SLOW_DISK_WORKS = "a slow disk causes no election and no error, and its node stays ready"
    CONVERGES = "the cluster converges once the faults have ended"


DEFAULT_RULES = frozenset(Rule)
_TEMPORARY_RULES = frozenset({Rule.NO_LOST_REQUEST, Rule.CONTAINERS_STAY})


class Oracle:
    """Watches the containers, and ends the run when one of `rules` is broken.

    drained:  the machines that may be drained now; `end_drain` takes one off the list.
    on_start, on_stop:  by service, a further check of each container that starts, or is stopped.
    permitted_writers:  by volume, how many containers of each service may write together.
    separate_writers:  the services whose volume on another node is their own, as their plan warned.
    """

    def __init__(self, cluster: Cluster, rules: Collection[Rule] = DEFAULT_RULES) -> None:
        self.drained: list[Machine] = []
        self.permitted_writers = {DATA: Counter([DATABASE])}
        self.separate_writers: set[str] = set()
        self.on_start: dict[str, Callable[[Machine, Container], None]] = {}
        self.on_stop: dict[str, Callable[[Container], None]] = {}
        self._cluster = cluster
        self._drained_containers: set[Container] = set()
        self._drain_ends_s: dict[Machine, float] = {}
        self._rules = rules
        self._suspended = set(_TEMPORARY_RULES)
        self._writers: dict[str, list[tuple[Machine, Container]]] = {}
        for machine in cluster.machines:
            machine.on_container_change = self._on_container_change
            machine.on_failure = self._on_failure

    @contextmanager
    def expect(self, rule: Rule) -> Iterator[None]:
        """Check a rule that holds only in some situations, while the block runs."""
        self._suspended.remove(rule)
        try:
            yield
        finally:
            self._suspended.add(rule)

    def report(self, rule: Rule, details: str) -> None:
        """End the run, if the rule is checked now."""
        if rule in self._rules and rule not in self._suspended:
            self._cluster.world.fail(rule, details)

    def end_drain(self, machine: Machine) -> None:
        """Note that a node is active again. It may still hear of stops that the drain has begun."""
        if machine in self.drained:
            self.drained[:] = [other for other in self.drained if other is not machine]
            self._drained_containers.update(machine.engine.containers.values())
            self._drain_ends_s[machine] = self._cluster.world.scheduler.now_s + _RECONNECT_S

    def _is_drained(self, machine: Machine, container: Container) -> bool:
        return machine in self.drained or (
            container in self._drained_containers
            and self._cluster.world.scheduler.now_s < self._drain_ends_s[machine]
        )

    def separate_writer(self, service: str) -> None:
        """Accept a plan's warning of an empty volume. It may arrive after the task has started."""
        self.separate_writers.add(service)
        for writers in self._writers.values():
            writers[:] = [(m, c) for m, c in writers if not (c.service == service and c.is_running)]

    def _on_failure(self, machine: Machine, failure: str) -> None:
        if machine.disk.last_fault_s < self._cluster.world.scheduler.now_s - _NOTICE_S:
            self.report(Rule.PROCESSES_STAY, f"a process of {machine} has exited: {failure}")

    def _on_container_change(self, machine: Machine, container: Container) -> None:
        service, running = container.service, self._cluster.list_running(container.service)
        for details in iter_foreign_files(machine):
            self.report(Rule.OWN_FILES_ONLY, details)
        if not container.is_running:
            self.report(Rule.CONTAINERS_STAY, f"{container} has ended")
            self._check_not_a_target(container)
            if container.was_stopped and service in self.on_stop:
                self.on_stop[service](container)
            is_expected = not container.was_stopped or self._is_drained(machine, container)
            if service == DATABASE and not is_expected:
                self.report(Rule.DATABASE_STAYS, f"{container} was stopped")
            return
        if min(compute_free(machine).values()) < 0:
            self.report(Rule.NO_OVERCOMMIT, f"{machine} runs {machine.engine.list_running()}")
        if len(running) > 1 and service in (DATABASE, MIGRATION):
            rule = Rule.ONE_WRITER if service == DATABASE else Rule.ONE_MIGRATION
            self.report(rule, f"these containers run: {running}")
        if service in self.on_start:
            self.on_start[service](machine, container)
        for volume in container.volumes:
            self._check_writers(machine, volume)
            if service not in self.separate_writers:
                self._record_write(machine, container, volume)

    def _check_writers(self, machine: Machine, volume: str) -> None:
        writers = [c for c in machine.engine.list_running() if volume in c.volumes]
        permitted = self.permitted_writers.get(volume)
        if permitted and len(writers) > 1 and not Counter(c.service for c in writers) <= permitted:
            self.report(Rule.PERMITTED_WRITERS, f"{writers} write to {volume} on {machine}")

    def _record_write(self, machine: Machine, container: Container, volume: str) -> None:
        writers = self._writers.setdefault(volume, [])
        last_machine, last_writer = writers[-1] if writers else (machine, container)
        if last_machine is not machine:
            details = f"{container} runs on {machine}, but {last_writer} wrote on {last_machine}"
            if container.service == DATABASE:
                self.report(Rule.DATA_STAYS, details)
            elif (
                container.service == CACHE
                and last_writer.is_running
                and self._only_restarts(last_machine)
                and not self._is_drained(last_machine, last_writer)
            ):
                self.report(Rule.RESTART_KEEPS_DATA, details)
        writers.append((machine, container))

    def _only_restarts(self, machine: Machine) -> bool:
        """Return whether a machine's daemon restarts, and no outage moves its tasks."""
        is_reachable = machine.outage_end_s < machine.restart_began_s - _NOTICE_S
        return machine.is_restarting and is_reachable

    def _check_not_a_target(self, container: Container) -> None:
        if container.service == WEB:
            for machine in self._cluster.machines:
                if container.task_id in machine.plane.list_targets(PORT):
                    self.report(Rule.NO_LOST_REQUEST, f"{machine} still forwards to {container}")
