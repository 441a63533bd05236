"""Upgrade the nodes of a plan one at a time. `core/order.py` has the steps and their conditions."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import Node
from skep.client.machines.conditions import QUIET_S, TimedOut, wait_until
from skep.client.machines.core.package import Build
from skep.client.machines.machine import ScriptFailed
from skep.client.machines.packages.install import Superseded, install_package, reserve_installation
from skep.client.machines.plan import print_step
from skep.client.machines.upgrade import node as steps
from skep.client.machines.upgrade.core import claim as claims
from skep.client.machines.upgrade.core import order
from skep.client.machines.upgrade.core.cluster import get_name, list_aliases
from skep.client.machines.upgrade.prepare import Host, Plan
from skep.client.output.terminal import print_warning

T = TypeVar("T")


class Halted(Conflict):
    """The upgrade has stopped, and a user must look at the cluster."""


class Upgrade:
    """One run of an upgrade. `timeout_s` limits each wait."""

    def __init__(
        self,
        plan: Plan,
        timeout_s: float,
        now_s: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._plan, self._fleet, self._managers = plan, plan.fleet, plan.fleet.managers
        self._timeout_s, self._now_s, self._sleep = timeout_s, now_s, sleep
        self._run_id = secrets.token_hex(8)
        self._seen_claim = plan.fleet.claim
        self._unlock_key = ""

    def run(self) -> None:
        """Upgrade all nodes. Errors: Halted, ClaimLost, SkepError."""
        pending = set(self._plan.packages)
        if (claim := self._seen_claim) and claim.node_id in self._fleet.hosts:
            self._upgrade_node(self._fleet.hosts[claim.node_id])
            pending.discard(claim.node_id)
        try:
            while pending and (node := self._wait_for_next_node(pending)):
                self._upgrade_node(self._fleet.hosts[node.ID])
                pending.remove(node.ID)
            self._wait("the cluster", self._list_faults)
        except TimedOut as error:
            self._release()
            raise Halted(f"the upgrade has stopped between two nodes: {error.reason}") from error
        self._release()

    def save_destinations(self) -> None:
        """Label the nodes that had no destination, so that later commands find them."""

        def add_label(host: Host) -> Sequence[str]:
            destination = str(host.machine.destination)
            try:
                self._managers.set_destination(host.node.ID, destination)
            except SkepError as error:  # the managers refuse it until they have switched schemas
                return [error.message]
            return ()

        try:
            for host in self._fleet.hosts.values():
                if SSH_DESTINATION.name not in host.node.Spec.Labels:
                    self._wait(get_name(host.node), partial(add_label, host), QUIET_S)
        except TimedOut as error:
            print_warning(f"the nodes did not get the label {SSH_DESTINATION}: {error.message}")

    def _wait_for_next_node(self, pending: set[str]) -> Node | None:
        """Return the next node, once the cluster can spare it; None if all have been removed."""
        nodes: list[Node] = []

        def list_reasons() -> Sequence[str]:
            cluster = self._managers.fetch_cluster()
            nodes[:] = order.sort_nodes(cluster, pending)[:1]
            skipped_ids = self._fleet.skipped_ids
            return order.list_reasons_to_wait(cluster, nodes[0], skipped_ids) if nodes else ()

        self._wait("the cluster", list_reasons)
        return nodes[0] if nodes else None

    def _list_faults(self) -> list[str]:
        return [*order.list_faults(self._managers.fetch_cluster(), self._fleet.skipped_ids)]

    def _upgrade_node(self, host: Host) -> None:
        name, package = get_name(host.node), self._plan.packages.get(host.node.ID)
        target = package.info.build if package else Build(self._plan.version)
        output = ""
        try:
            self._retry(name, partial(self._claim, host))
            if package is not None:
                _install_extras(host)
                self._retry(name, partial(self._save_state, host))
                print_step(name, f"installing Skep {target}")
                output = self._install(host)
            self._wait(name, partial(self._list_reasons_not_back, host, target))
            lost = self._retry(name, partial(self._list_lost_containers, host))
        except (TimedOut, ScriptFailed) as error:
            self._update_claim(claims.restore_heartbeat)
            details = [*_list_notices(output), *steps.read_log(host.machine)]
            reason = error.reason if isinstance(error, TimedOut) else error.message
            raise Halted(_describe_failure(host, reason, details)) from error
        steps.delete_state(host.machine)
        if lost:
            self._release()
            raise Halted(
                f"{name} runs Skep {target}, but these containers stopped or restarted meanwhile: "
                f"{', '.join(lost)}\nLook at their logs. If the upgrade is not the cause, run this "
                "command again to continue with the other nodes."
            )
        print_step(name, f"is back with Skep {target}, and its containers have kept running")

    def _claim(self, host: Host) -> None:
        def add_claim(spec: claims.Spec) -> claims.Spec:
            claims.check_claim(spec, self._run_id, self._seen_claim)
            # From here on, the machine refuses the installation of the run that had the claim.
            reserve_installation(host.machine, self._get_token(host))
            return claims.add_claim(spec, host.node.ID, self._run_id)

        self._managers.update_spec(add_claim)
        self._seen_claim = claims.Claim(host.node.ID, self._run_id, 0)
        if host.node.ManagerStatus is not None:
            self._unlock_key = self._managers.fetch_unlock_key()

    def _get_token(self, host: Host) -> str:
        return f"{host.node.ID}.{self._run_id}"

    def _save_state(self, host: Host) -> None:
        daemon = host.survey.daemon
        if daemon is not None and not daemon.is_locked:
            tasks = self._managers.fetch_tasks(host.node.ID)
            services = self._managers.fetch_services()
            containers = steps.list_containers(host.machine, tasks, services)
            steps.save_state(host.machine, containers, list_aliases(services))

    def _install(self, host: Host) -> str:
        """Install the package, and return apt's output."""
        package = self._plan.packages[host.node.ID]
        try:
            output = install_package(host.machine, package, reservation=self._get_token(host))
        except Superseded as error:
            raise claims.ClaimLost from error
        except Unavailable as error:
            print_warning(f"{error.message}; any running installation continues")
            return ""
        if host.survey.daemon is None:
            steps.start_daemon(host.machine)
        return output

    def _list_reasons_not_back(self, host: Host, target: Build) -> list[str]:
        daemon = steps.fetch_daemon(host.machine)
        if daemon.is_locked and self._unlock_key:
            # The manager may be unlocking itself. Otherwise, the report says that it is locked.
            with suppress(SkepError):
                steps.unlock(host.machine, self._unlock_key)
        fault = order.find_daemon_fault(daemon, target) or order.find_member_fault(
            self._managers.fetch_cluster(), host.node.ID, target
        )
        return [fault] if fault else []

    def _list_lost_containers(self, host: Host) -> list[str]:
        tasks, services = self._managers.fetch_tasks(host.node.ID), self._managers.fetch_services()
        before = steps.read_saved_containers(host.machine)
        after = steps.list_containers(host.machine, tasks, services)
        return order.list_lost_containers(before, after, tasks, services)

    def _release(self) -> None:
        if self._seen_claim is not None:
            self._update_claim(claims.remove_claim)

    def _update_claim(self, change: Callable[[claims.Spec], claims.Spec]) -> None:
        def change_own_claim(spec: claims.Spec) -> claims.Spec:
            if claims.read_claim(spec) is not None:
                claims.check_claim(spec, self._run_id, self._seen_claim)
            return change(spec)

        try:
            self._retry("the cluster", partial(self._managers.update_spec, change_own_claim))
        except TimedOut as error:
            print_warning(
                f"the cluster keeps the long heartbeat period until this command is run again: "
                f"{error.reason}"
            )

    def _retry(self, name: str, step: Callable[[], T]) -> T:
        """Repeat a step while it fails for a lost connection, a restart or an election."""
        results: list[T] = []

        def attempt() -> Sequence[str]:
            results.append(step())
            return ()

        self._wait(name, attempt)
        return results[0]

    def _wait(
        self, name: str, list_reasons: Callable[[], Sequence[str]], timeout_s: float | None = None
    ) -> None:
        """Wait until no reason is left, and show the reasons of a long wait. Errors: TimedOut."""
        timeout_s = timeout_s or self._timeout_s
        wait_until(name, lambda: "; ".join(list_reasons()), timeout_s, self._now_s, self._sleep)


def _install_extras(host: Host) -> None:
    """Install WireGuard's programs. Skep runs without them, so a failure only gets a warning."""
    if names := host.survey.extras:
        print_step(get_name(host.node), f"adding {', '.join(names)}")
        try:
            steps.install_extras(host.machine, names)
        except SkepError as error:
            print_warning(
                f"{error.message}\nBefore `skep wireguard enable`, run "
                f"`apt-get install {' '.join(names)}` on {get_name(host.node)}."
            )


def _list_notices(output: str) -> list[str]:
    """Return the lines in which the package says why it has not restarted the daemon."""
    return [line for line in output.splitlines() if line.startswith(("WAIT: ", "Warning: "))]


def _describe_failure(host: Host, reason: str, details: Sequence[str]) -> str:
    return "\n".join(
        [
            f"{get_name(host.node)} has not come back: {reason}",
            *(f"  {line}" for line in details),
            f"No further node was changed. On {host.machine.destination}, `journalctl -u skep` "
            "has the daemon's log. Fix the cause, and run this command again: it continues with "
            "this node.",
        ]
    )
