"""Find the primaries of replication groups by asking the members' nodes, and send clients there.

The questions travel in the tunnels, so they need no manager and no further port, and an answer
proves that clients can reach the member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import islice
from typing import Final, Never

import structlog

from engine.networks.core.link_names import derive_endpoint_mac
from engine.networks.record import NetworkRecord
from engine.overlay.core.esp import MARK
from engine.overlay.core.primaries import ROUND_S, PrimaryChoice, PrimaryTracker, follow_report
from engine.overlay.encryption import is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import rebalance_flows, reset_member_connections
from engine.overlay.ingress import set_published_services
from engine.overlay.namespace import list_overlay_networks
from engine.overlay.networks import set_primary
from engine.overlay.state import GroupKey, NetworkState
from engine.paths.core.role_frames import RoleFrame, decode_frame, encode_frame
from engine.paths.saved_primaries import save_primaries
from engine.paths.sockets import RoleSockets
from skep.api.errors import SkepError
from skep.api.types.data.replication import MemberRole
from skep.api.types.networking.overlay import Member, OverlayService
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_RETRY_S: Final = 1.0
# Questions take turns among local members, since a peer without managers may not know them all.
_MAX_SOURCES: Final = 3


async def follow_primaries(env: OverlayEnv, clock: Clock) -> Never:
    """Follow the groups until cancelled. While there are none, it holds no socket or timer."""
    while True:
        await env.state.groups_changed.wait_for(lambda: env.state.has_groups)
        sockets = RoleSockets()
        try:
            await PrimaryRouter(env, sockets, clock).run()
        except Exception:
            log.exception("paths.primaries_failed")
            await clock.sleep(_RETRY_S)
        finally:
            await sockets.close_all()


class PrimaryRouter:
    """Asks and answers in rounds. A second task changes the kernel, so that no round is delayed."""

    def __init__(self, env: OverlayEnv, sockets: RoleSockets, clock: Clock) -> None:
        self._env = env
        self._sockets = sockets
        self._clock = clock
        self._round = 0
        self._trackers: dict[GroupKey, PrimaryTracker] = {}
        self._unapplied: set[GroupKey] = set()
        self._apply_needed = asyncio.Event()

    async def run(self) -> None:
        """Run until the node knows no group."""
        await wait_first(self._repeat_rounds(), self._apply_on_demand())

    async def run_round(self) -> None:
        """Read and answer the frames that have arrived, choose the primaries, and ask again."""
        await self._refresh_sockets()
        self._round += 1
        trackers: dict[GroupKey, PrimaryTracker] = {}
        for network, net_state in self._iter_networks():
            answers = self._exchange_frames(network.id, net_state)
            for service_id, applied in net_state.primaries.items():
                key = network.id, service_id
                tracker = trackers[key] = self._trackers.get(key) or PrimaryTracker(applied)
                _advance(tracker, net_state, net_state.services[service_id], answers)
                # The previous daemon may have ended between a change and its resets.
                if tracker.choice != applied or key not in self._trackers:
                    self._unapplied.add(key)
                    self._apply_needed.set()
        self._trackers = trackers

    async def apply(self) -> bool:
        """Save the changed choices, and put them into effect; return whether all succeeded."""
        choices = {key: tracker.choice for key, tracker in self._trackers.items()}
        keys, self._unapplied, is_done = self._unapplied & choices.keys(), set(), True
        await save_primaries(self._env.settings.current.exec_root, choices)
        for key in sorted(keys):
            try:
                await _route(self._env, key, choices[key])
            except SkepError as error:
                log.warning("service.primary_not_routed", service_id=key[1], error=error.message)
                self._unapplied.add(key)
                is_done = False
        return is_done

    async def _repeat_rounds(self) -> None:
        while self._env.state.has_groups:
            await self.run_round()
            await self._clock.sleep(ROUND_S)

    async def _apply_on_demand(self) -> Never:
        while True:
            await self._apply_needed.wait()
            self._apply_needed.clear()
            while not await self.apply():
                await self._clock.sleep(_RETRY_S)

    def _iter_networks(self) -> Iterator[tuple[NetworkRecord, NetworkState]]:
        for network in list_overlay_networks(self._env):
            if (net_state := self._env.state.find(network.id)) and net_state.primaries:
                yield network, net_state

    async def _refresh_sockets(self) -> None:
        # The frames bypass the bridge's table, which marks traffic for encryption.
        marks = {
            (network.id, tunnel.vni): MARK if is_encrypted(network) else 0
            for network, net_state in self._iter_networks()
            if net_state.is_open and net_state.peers.has_nodes
            for tunnel in net_state.tunnels
        }
        await self._sockets.refresh(marks, self._env.namespaces.path)

    def _exchange_frames(self, network_id: str, net_state: NetworkState) -> dict[str, MemberRole]:
        """Answer and ask on one network; return the roles learned in this round, by task id."""
        state, now_s = self._env.state, self._clock.now_s()
        members = net_state.list_group_members()
        local_roles = {
            member.id: sample.get_role(now_s)
            for member in members
            if (sample := state.local_roles.get(member.id))
        }
        answers: dict[str, MemberRole] = {}
        for frame in filter(None, map(decode_frame, self._sockets.receive(network_id))):
            if frame.role is not None:
                answers[frame.task_id] = frame.role
            elif role := local_roles.get(frame.task_id):
                self._sockets.send(network_id, frame.reply_vni, encode_frame(frame.answer(role)))
        self._ask(network_id, net_state, [m for m in members if m.node_id != state.node_id])
        return answers | local_roles

    def _ask(self, network_id: str, net_state: NetworkState, members: list[Member]) -> None:
        own = (m for m in net_state.members.values() if m.node_id == self._env.state.node_id)
        if not (sources := [*islice(own, _MAX_SOURCES)]):
            return
        source = sources[self._round % len(sources)].addresses
        source_mac, reply_vni = derive_endpoint_mac(source), net_state.peers.find_vni(source[0])
        for member in members:
            if reply_vni and (vni := net_state.peers.find_vni(member.addresses[0])):
                mac = derive_endpoint_mac(member.addresses)
                question = RoleFrame(mac, source_mac, member.id, reply_vni)
                self._sockets.send(network_id, vni, encode_frame(question))


def _advance(
    tracker: PrimaryTracker,
    net_state: NetworkState,
    service: OverlayService,
    answers: dict[str, MemberRole],
) -> None:
    assert service.group is not None
    if not net_state.is_open:  # the node has no client yet, and no tunnel through which to ask
        tracker.restart(follow_report(service.group))
        return
    members = filter(None, map(net_state.members.get, service.targets))
    reachable = {m.id for m in members if m.node_address not in net_state.unreachable_addresses}
    tracker.advance(service.group, answers, reachable)


async def _route(env: OverlayEnv, key: GroupKey, choice: PrimaryChoice) -> None:
    """Redirect new connections, and only then reset old ones, whose clients reconnect at once."""
    network_id, service_id = key
    async with env.state.update_lock:
        network, net_state = env.store.find(network_id), env.state.find(network_id)
        if network is None or net_state is None or service_id not in net_state.primaries:
            return
        if choice != net_state.primaries[service_id]:
            log.info(
                "service.primary_changed",
                service_id=service_id,
                network=network.name,
                task_id=choice.task_id,
                state=choice.state,
            )
        await set_primary(env, network_id, service_id, choice)
        if network.is_ingress and service_id in env.state.published:
            usable = net_state.get_usable_service(service_id)
            try:
                await set_published_services(env, network_id, {service_id: usable})
            except SkepError:
                env.state.host_mesh = env.state.sandbox_mesh = None
                raise
    if env.state.gateway is not None:
        await env.state.gateway.refresh_routes(network_id, [service_id])
    members = net_state.list_group_members(service_id)
    former = [member for member in members if not choice.keeps_connections(member.id)]
    await reset_member_connections(env, network_id, former)
    if not choice.is_open and (suspended := net_state.members.get(choice.task_id)):
        await rebalance_flows(env, network_id, suspended.addresses)
