"""Keep the feeds of all overlay networks up to date, and track which nodes subscribe to them.

A network has two change *feeds*. All attached nodes read the feed of tasks and services. The other
feed has the *node members*: the nodes' ingress sandboxes and HTTP gateways. These only talk to
tasks, so a node subscribes to that feed only once it runs a task on the network.
The exception is the node's probe partners, described below.

A rollout's canary weight is sent to nodes here, as target weights. If these change, the service and
its canary and stable endpoints are rebuilt together (rollout_targets.py).

A node's *probe partners* are the peers that it probes even when it has no tasks. This detects a
blocked port as soon as a node joins. A tunnel only carries frames between members known to both
ends, so partners are sent each other's ingress addresses. Partners are neighbours in a ring ordered
by node id, which makes the relation symmetric and limits the effect of a change to a few nodes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Final

from msgspec.structs import replace

from manager.allocator.core.network_keys import is_encrypted
from manager.dispatcher.core.network_members import (
    build_network_member,
    build_overlay_service,
    has_early_targets,
    is_starting,
)
from manager.dispatcher.core.overlay_feed import CurrentValues, Feed, TargetWeights
from manager.dispatcher.core.overlays import DirtySet
from manager.dispatcher.core.port_moves import find_former_ports
from manager.dispatcher.core.rollout_targets import find_rollout_changes, record_rollout
from manager.rollouts.core.traffic import side_ids, split_side_id
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.query import View
from manager.state.objects.network import Network
from manager.state.objects.task import Task
from manager.state.queries.cluster_network import network_to_api
from manager.state.queries.node_status import is_up
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.targets import is_live_task, is_target_of
from skep.api.labels.replication import has_role_probe
from skep.api.node_networks import is_node_local
from skep.api.types.networking.overlay import Member, probe_partner_id

_PARTNERS_PER_DIRECTION: Final = 2

_TASKS_PER_STEP = 100


class PartnerRing:
    """Ring of the nodes that are up, ordered by id, with their ingress network members."""

    def __init__(self) -> None:
        self._node_ids: list[str] = []
        self._members: dict[str, Member] = {}

    def list_partners(self, node_id: str) -> tuple[Member, ...]:
        """Return the members to send to a node, under ids that mark them as partners."""
        return tuple(self._members[id_] for id_ in self._list_neighbours(node_id))

    def put(self, node_id: str, member: Member | None) -> set[str]:
        """Add, change or remove a node; return the nodes whose partners may have changed."""
        partner = member and replace(member, id=probe_partner_id(node_id))
        if partner == self._members.get(node_id):
            return set()
        affected = {node_id, *self._list_neighbours(node_id)}
        position = bisect_left(self._node_ids, node_id)
        if self._members.pop(node_id, None) is not None:
            del self._node_ids[position]
        if partner is not None:
            self._members[node_id] = partner
            self._node_ids.insert(position, node_id)
        return affected.union(self._list_neighbours(node_id))

    def _list_neighbours(self, node_id: str) -> list[str]:
        if node_id not in self._members:
            return []
        ids = self._node_ids
        position = bisect_left(ids, node_id)
        offsets = range(-_PARTNERS_PER_DIRECTION, _PARTNERS_PER_DIRECTION + 1)
        return sorted({ids[(position + offset) % len(ids)] for offset in offsets} - {node_id})


class NetworkFeeds:
    """The feeds of one version of a network."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.is_encrypted = is_encrypted(network)
        self.tasks = Feed(network.id, network_to_api(network))
        self.nodes = Feed(network.id)
        self.partners = PartnerRing()

    def list_ids(self) -> DirtySet:
        """Return the ids of all objects in the feeds."""
        return DirtySet(
            set(self.tasks.members), set(self.tasks.services), node_members=set(self.nodes.members)
        )


class OverlayNetworks:
    """The feeds by network id, and the nodes' subscriptions."""

    def __init__(self) -> None:
        self.feeds: dict[str, NetworkFeeds] = {}
        # Node id -> network id -> whether the node reads that network's node members.
        self._subscriptions: dict[str, dict[str, bool]] = {}
        self._task_readers: defaultdict[str, set[str]] = defaultdict(set)
        self._node_readers: defaultdict[str, set[str]] = defaultdict(set)

    def get_subscriptions(self, node_id: str) -> Mapping[str, bool]:
        """Map the id of each of a node's networks to whether the node reads all node members."""
        return self._subscriptions.get(node_id, {})

    def list_service_networks(self, service_id: str) -> list[str]:
        """Return the ids of the networks whose feed has a service."""
        return [id_ for id_, feeds in self.feeds.items() if service_id in feeds.tasks.services]

    def subscribe(self, node_id: str, view: View) -> None:
        """Subscribe a node to exactly the networks that the node or its tasks are attached to.

        The node-member subscription outlives the last task, so a task restart causes no resend.
        """
        before = self.get_subscriptions(node_id)
        self.unsubscribe(node_id)
        node = view.nodes.get(node_id)
        attachments = [*node.networks, *node.gateway_networks] if node is not None else []
        networks = {own.network_id: before.get(own.network_id, False) for own in attachments}
        networks |= {
            attachment.network_id: True
            for task in view.tasks.by(node=node_id)
            for attachment in task.networks
            if attachment.network_id not in NODE_LOCAL_NETWORKS and is_live_task(task)
        }
        self._subscriptions[node_id] = networks
        for network_id, reads_node_members in networks.items():
            self._task_readers[network_id].add(node_id)
            if reads_node_members:
                self._node_readers[network_id].add(node_id)

    def unsubscribe(self, node_id: str) -> None:
        """End a node's subscriptions."""
        for network_id in self._subscriptions.pop(node_id, {}):
            for readers in (self._task_readers, self._node_readers):
                readers[network_id].discard(node_id)
                if not readers[network_id]:
                    del readers[network_id]

    def refresh(self, view: View, network_id: str, dirty: DirtySet) -> Iterator[Collection[str]]:
        """Update a network's feeds in small steps, yielding the affected nodes after each step.

        The changes become visible to readers only after all of them have been computed.
        """
        network, old = view.networks.get(network_id), self.feeds.get(network_id)
        if network is None:
            self.feeds.pop(network_id, None)
            yield self._task_readers.get(network_id, ())
            return
        if old is not None and old.network.meta.version_index == network.meta.version_index:
            feeds = old
        else:
            feeds = NetworkFeeds(network)
            dirty.add(DirtySet() if old is None else old.list_ids())
        if is_node_local(network.spec):
            dirty = DirtySet()  # an empty feed just tells nodes to keep their local network
        tasks, nodes = CurrentValues(), CurrentValues()
        nodes_with_new_partners: set[str] = set()
        for _ in chain(
            _read_services(view, network, feeds.tasks, dirty, tasks),
            _read_members(view, network, dirty.members, tasks),
            _read_members(view, network, dirty.node_members, nodes),
            _read_partners(view, feeds, nodes, nodes_with_new_partners),
        ):
            yield ()
        have_tasks_changed = feeds.tasks.commit(tasks)
        have_nodes_changed = feeds.nodes.commit(nodes)
        self.feeds[network_id] = feeds
        if have_tasks_changed or feeds is not old:
            yield self._task_readers.get(network_id, ())
        elif have_nodes_changed:
            yield self._node_readers.get(network_id, ())
        if nodes_with_new_partners:
            yield nodes_with_new_partners


def _read_members(
    view: View, network: Network, ids: set[str], current: CurrentValues
) -> Iterator[None]:
    for member_id in ids:
        current.members[member_id] = build_network_member(view, network.id, member_id)
        yield


def _read_partners(
    view: View, feeds: NetworkFeeds, nodes: CurrentValues, affected: set[str]
) -> Iterator[None]:
    """Update the partner ring, and add the nodes whose partners may have changed to `affected`."""
    for member_id, member in nodes.members.items() if feeds.network.spec.Ingress else ():
        is_partner = member is not None and member.node_address and is_up(view.nodes.get(member_id))
        affected |= feeds.partners.put(member_id, member if is_partner else None)
        yield


def _read_services(
    view: View, network: Network, feed: Feed, dirty: DirtySet, current: CurrentValues
) -> Iterator[None]:
    """Reread dirty services in full; for other services, reread only the dirty targets.

    New targets are also marked as dirty members, because the view may contain tasks whose events
    are still queued.
    """
    full_reread_ids = dirty.services | {id_ for id_ in dirty.targets if id_ not in feed.services}
    full_reread_ids.update(
        service_id
        for service_id, task_ids in dirty.targets.items()
        if service_id in feed.moving_ids
        or _is_group(view, feed, service_id, task_ids)
        or _has_former_ports(view, service_id, filter(None, map(view.tasks.get, task_ids)))
    )
    for service_id in dirty.targets.keys() - full_reread_ids:
        task_ids, serving = dirty.targets[service_id], []
        for task in filter(None, map(view.tasks.get, task_ids)):
            if is_target_of(view, task, service_id, network.id):
                serving.append(task)
            yield
        if changes := _find_changes(view, network, feed, service_id, task_ids, serving):
            current.targets |= changes
            dirty.members.update(id_ for id_ in task_ids if id_ not in feed.members)
        else:
            full_reread_ids.add(service_id)
    for service_id in [*full_reread_ids]:
        full_reread_ids |= _list_rollout_ids_to_resend(feed, view, service_id)
    targets: dict[str, list[Task]] = {}  # shared by a service and its rollout endpoints
    for endpoint_id in full_reread_ids:
        service_id, _ = split_side_id(endpoint_id)
        if service_id not in targets:
            targets[service_id] = []
            yield from _read_targets(view, network, service_id, targets[service_id])
            _record_port_move(view, feed, service_id, targets[service_id])
            record_rollout(view, feed, service_id)
        service = build_overlay_service(view, network, endpoint_id, targets[service_id])
        current.services[endpoint_id] = service
        if service is not None:
            used_ids = chain(service.targets, service.group.member_ids if service.group else ())
            dirty.members.update(id_ for id_ in used_ids if id_ not in feed.members)
        yield


def _find_changes(
    view: View,
    network: Network,
    feed: Feed,
    service_id: str,
    task_ids: set[str],
    serving: list[Task],
) -> dict[str, TargetWeights] | None:
    """Return the changed tasks' weights by endpoint id; None if the service needs a full read."""
    sent = feed.targets[service_id]
    has_early = has_early_targets(view.services.get(service_id), network)
    if has_early and not _has_healthy_target(view, network, service_id, sent):
        return None  # starting tasks may have to be added or removed
    if _list_rollout_ids_to_resend(feed, view, service_id):
        return find_rollout_changes(view, feed, service_id, task_ids, serving)
    if not serving and sent.keys() <= task_ids and not feed.services[service_id].addresses:
        return None  # with no targets or VIPs, the service may be removed
    return {service_id: dict.fromkeys(task_ids) | {task.id: 1 for task in serving}}


def _is_group(view: View, feed: Feed, service_id: str, task_ids: Iterable[str]) -> bool:
    if (sent := feed.services.get(service_id)) is not None and sent.group is not None:
        return True
    tasks = filter(None, map(view.tasks.get, task_ids))
    return any(has_role_probe(task.service_labels) for task in tasks)


def _record_port_move(view: View, feed: Feed, service_id: str, targets: list[Task]) -> None:
    feed.moving_ids.discard(service_id)
    if _has_former_ports(view, service_id, targets):
        feed.moving_ids.add(service_id)


def _has_former_ports(view: View, service_id: str, tasks: Iterable[Task]) -> bool:
    service = view.services.get(service_id)
    return service is not None and any(find_former_ports(view, service, task) for task in tasks)


def _has_healthy_target(
    view: View, network: Network, service_id: str, sent_ids: Iterable[str]
) -> bool:
    """Return whether the targets already in the feed include a healthy task and no starting one."""
    tasks = [*filter(None, map(view.tasks.get, islice(sent_ids, _TASKS_PER_STEP)))]
    return not any(map(is_starting, tasks)) and any(
        is_target_of(view, task, service_id, network.id) for task in tasks
    )


def _read_targets(
    view: View, network: Network, service_id: str, targets: list[Task]
) -> Iterator[None]:
    """Append a service's targets on a network to `targets`, sorted by id."""
    task_ids = sorted(view.tasks.list_ids(service=service_id))
    for start in range(0, len(task_ids), _TASKS_PER_STEP):
        tasks = map(view.tasks.require, task_ids[start : start + _TASKS_PER_STEP])
        targets += (task for task in tasks if is_target_of(view, task, service_id, network.id))
        yield


def _list_rollout_ids_to_resend(feed: Feed, view: View, service_id: str) -> set[str]:
    """Return the ids of a service and its canary and stable endpoints, to resend their weights.

    The set is empty unless a rollout is active, or the feed still has the state of an earlier one.
    """
    ids = side_ids(service_id)
    route = feed.services[service_id].http if service_id in feed.services else None
    has_rollout_state = any(side_id in feed.services for side_id in ids) or (route and route.split)
    if active_rollout(view, service_id) is None and not has_rollout_state:
        return set()
    return {service_id, *ids}
