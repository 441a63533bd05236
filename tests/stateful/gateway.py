"""Invariants of the routes that the nodes' gateways receive, and simulated request counts."""

from __future__ import annotations

from collections import Counter

from skep.api.types.networking.gateway import (
    GatewayReport,
    RequestCount,
    Side,
    SideRequestCount,
    gateway_id,
)
from skep.api.types.tasks import TaskState
from tests.stateful.agent import Agent
from tests.stateful.cluster import Cluster
from tests.stateful.invariants import image_of, live_tasks, rollout_of, stable_template
from tests.stateful.specs import HOST, PORT

REQUESTS = 1000
# Gateways stay on a network for a while after its last route, for requests in progress.
_LINGER_S = 35


def routes_of(agent: Agent):
    """Yield the services with a route on the networks that a node's gateway has joined."""
    for members, services in agent.overlays.networks.values():
        if gateway_id(agent.node_id) in members:
            yield from (service for service in services.values() if service.http is not None)


def send_requests(cluster: Cluster, failing_images: set[str], sent: Counter) -> None:
    """Let each gateway send requests by its splits, and report its running totals."""
    for node_id, agent in cluster.agents.items():
        for service in routes_of(agent):
            split = service.http.split
            if split is None:
                continue
            sides = {
                Side.CANARY: (split.canaries, split.share),
                Side.STABLE: (service.targets.keys() - split.canaries, 100 - split.share),
            }
            for side, (task_ids, share) in sides.items():
                images = {image_of(cluster.view.tasks.require(task).spec) for task in task_ids}
                key = node_id, service.id, split.period, side
                sent[*key, "requests"] += bool(images) * share * REQUESTS // 100
                sent[*key, "errors"] += bool(images & failing_images) * share * REQUESTS // 100
        counts = tuple(
            SideRequestCount(
                service_id=key[1],
                period=key[2],
                side=key[3],
                count=RequestCount(requests, sent[*key[:4], "errors"]),
            )
            for key, requests in sent.items()
            if key[0] == node_id and key[4] == "requests"
        )
        if not agent.is_cut_off:
            cluster.leader.reports.add(node_id, GatewayReport(instance="1", counts=counts))


def check_routes(cluster: Cluster) -> None:
    """Check that routes follow the labels and the rollout, and target only running tasks."""
    view = cluster.view
    for agent in cluster.agents.values():
        owners = {}
        for endpoint in routes_of(agent):
            service, split = view.services.require(endpoint.id), endpoint.http.split
            assert PORT in service.spec.Labels, f"{service.spec.Name} still has a route"
            tasks = [view.tasks.require(task_id) for task_id in endpoint.targets]
            assert {task.desired_state for task in tasks} <= {TaskState.RUNNING}
            for rule in endpoint.http.hosts:
                assert rule.name == service.spec.Labels[HOST]
                assert rule.name not in owners, f"{rule.name} has two routes"
                owners[rule.name] = service.id
            rollout = rollout_of(view, service)
            assert (split is None) == (rollout is None)
            if split is not None:
                # The only node of a global service has no old task beside the new one.
                is_canary_only = rollout.is_single_node and {*endpoint.targets} == {*split.canaries}
                assert split.share == rollout.share or (is_canary_only and split.share == 100)
                new = image_of(service.spec.TaskTemplate)
                if new != image_of(stable_template(view, service)):
                    assert {*split.canaries} == {t.id for t in tasks if image_of(t.spec) == new}


def check_addresses(cluster: Cluster) -> None:
    """Check that no gateway shares an address with another member of a network."""
    for agent in cluster.agents.values():
        for members, _ in agent.overlays.networks.values():
            gateways = [member for member in members.values() if member.id.endswith("+gateway")]
            owners = Counter(member.addresses for member in members.values())
            assert [member.id for member in gateways if owners[member.addresses] > 1] == []


def check_hosts_served(cluster: Cluster) -> None:
    """Check, at rest, that every node routes each host name to all tasks that serve it."""
    for service in cluster.services:
        if HOST not in service.spec.Labels:
            continue
        tasks = live_tasks(cluster.view, service)
        for agent in cluster.agents.values():
            routes = [e for e in routes_of(agent) if e.id == service.id and e.http.hosts]
            assert [{*route.targets} for route in routes] == [{task.id for task in tasks}]
    if not any(PORT in service.spec.Labels for service in cluster.services):
        if any(node.gateway_networks for node in cluster.view.nodes):
            cluster.wait(_LINGER_S)
        assert not any(node.gateway_networks for node in cluster.view.nodes)
