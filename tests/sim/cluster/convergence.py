"""Compare the machines with what the user has asked for, once no fault is left."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, suppress

from skep.api.types.deploys.stacks import DeployState
from skep.api.types.monitoring.overview import FindingLevel
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.held_files import iter_leftover_files
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.reservations import RESERVER_IMAGE
from tests.sim.cluster.shop import CACHE, DATABASE, EXPORTER, PORT, WEB, Shop
from tests.sim.cluster.world import Violation, wait_until

_TIMEOUT_S = 600.0
_OPERATOR_DELAY_S = 45.0
_CLEAN_UP_S = 30.0
NEEDS_OPERATOR = ("update-paused",)
MISSED_DEADLINES = "rollback-failed"
_WRONG_SECRETS = "the tasks have the secrets"
_LEADER_LOOP = "schedule"
_FIRST_PAUSE_S, _PAUSE_GROWTH = 2.0, 1.15


async def wait_converged(cluster: Cluster, shop: Shop) -> None:
    """Wait until the application runs as specified, and status has no error. Errors: Violation."""
    waited_s, pause_s = 0.0, _FIRST_PAUSE_S
    while difference := await _find_difference(cluster, shop):
        if waited_s > _TIMEOUT_S:
            raise Violation(Rule.CONVERGES, difference)
        if waited_s > _OPERATOR_DELAY_S:
            await _deploy_if_asked(cluster, shop, difference)
        await asyncio.sleep(pause_s)
        waited_s, pause_s = waited_s + pause_s, pause_s * _PAUSE_GROWTH

    def list_leftovers() -> list[str]:
        return [details for machine in cluster.machines for details in iter_leftover_files(machine)]

    if not await wait_until(lambda: not list_leftovers(), _CLEAN_UP_S):
        raise Violation(Rule.OWN_FILES_ONLY, "; ".join(list_leftovers()))
    cluster.world.trace.add("oracle", "converged")


async def _deploy_if_asked(cluster: Cluster, shop: Shop, difference: str) -> None:
    """Act as an operator does when status reports an update that has given up."""
    reasons = [*NEEDS_OPERATOR]
    if shop.has_missed_deadlines:
        reasons.append(MISSED_DEADLINES)
    if difference.startswith(_WRONG_SECRETS):  # a node's fault has failed a rotation
        reasons.append("update-rolled-back")
    with suppress(ApiError):
        overview = await cluster.read_overview()
        if any(finding.Reason in reasons for finding in overview.Problems):
            await shop.deploy()


async def _find_difference(cluster: Cluster, shop: Shop) -> str:
    try:
        async with aclosing(_iter_differences(cluster, shop)) as differences:
            return await anext(differences, "")
    except ApiError as error:
        return f"a request fails: {error}"


async def _iter_differences(cluster: Cluster, shop: Shop) -> AsyncIterator[str]:
    """Yield differences. Each check may rely on the absence of earlier ones."""
    if (leader := cluster.leader) is None:
        yield "no manager leads"
    for difference in _compare_web_tasks(cluster, shop):
        yield difference
    number, state = await shop.read_revision(leader)
    if number < max(shop.images):
        yield f"revision {max(shop.images)} was acknowledged, but the last is {number}"
    if not state.is_final:
        yield f"revision {number} is {state}"
    web = (await cluster.request("GET", f"/services/{WEB}", via=leader))["Spec"]
    image = web["TaskTemplate"]["ContainerSpec"]["Image"]
    if state is DeployState.DEPLOYED and shop.images.get(number, image) != image:
        yield f"revision {number} is deployed, but the service has the image {image}"
    nodes = await cluster.request("GET", "/nodes", via=leader)
    overview = await cluster.read_overview(leader)
    for difference in (
        *_compare_nodes(cluster, nodes),
        *_compare_containers(cluster, shop, nodes, image, web["Mode"]["Replicated"]["Replicas"]),
        *_compare_web_tasks(cluster, shop),  # again, since time has passed
    ):
        yield difference
    for finding in (*overview.Problems, *overview.Changes):
        if finding.Level is not FindingLevel.WARNING:
            yield f"status says: {finding.Name} {finding.Reason}: {finding.Message}"


def _compare_nodes(cluster: Cluster, nodes: list[dict]) -> Iterator[str]:
    managers, leader = cluster.list_managers(), cluster.leader
    for node in nodes:
        machine, role = cluster[node["Description"]["Hostname"]], node["Spec"]["Role"]
        if node["Status"]["State"] != "ready":
            yield f"{machine} has the status {node['Status']}"
        if (role == "manager") != (machine in managers):
            yield f"{machine} should be a {role}"
    if len(nodes) != len(cluster.machines) or cluster.count_voters() != len(managers):
        yield f"there are {len(nodes)} nodes, and {cluster.count_voters()} of {managers} vote"
    for machine in managers:
        if (_LEADER_LOOP in machine.manager.components.supervisor.running) != (machine is leader):
            yield f"{leader} leads, but the loops of {machine} do not match"


def _compare_containers(
    cluster: Cluster, shop: Shop, nodes: list[dict], image: str, replicas: int
) -> Iterator[str]:
    active = [node for node in nodes if node["Spec"]["Availability"] == "active"]
    expected = {
        (WEB, image): replicas,
        (DATABASE, "db:1"): 1,
        (CACHE, "cache:1"): 1,
        (EXPORTER, "exporter:1"): len(active),
    } | {(name, RESERVER_IMAGE): count for name, count in shop.batches.items()}
    actual = Counter(
        (container.service, container.image) for _, container in cluster.list_running()
    )
    if actual != expected:
        yield f"these containers run: {dict(actual)}, instead of {expected}"
    if len({machine for machine, _ in cluster.list_running(EXPORTER)}) != len(active):
        yield f"a machine has no exporter: {cluster.list_running(EXPORTER)}"


def _compare_web_tasks(cluster: Cluster, shop: Shop) -> Iterator[str]:
    running = cluster.list_running(WEB)
    task_ids = {container.task_id for _, container in running}
    for machine in cluster.machines:
        if (targets := machine.plane.list_targets(PORT)) != task_ids:
            yield f"{machine} forwards to {sorted(targets)}, but these tasks run: {running}"
    values = {
        b"".join(file.content for file in machine.task_files.placed.get(container.task_id, ()))
        for machine, container in running
    }
    if len(values) > 1 or not values <= shop.secret_values:
        yield f"{_WRONG_SECRETS} {values}, instead of one of {shop.secret_values}"
