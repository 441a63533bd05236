"""Connect the methods of a `FakeManager` to the rows of the table of calls."""

from __future__ import annotations

import msgspec

from agent.link.messages import LeaderRedirect, SessionRequest
from agent.tasks.log_messages import PublishLogsMessage
from manager.access.rpc import split_access_update
from manager.dispatcher.assignments_wire import change_to_wire, status_from_wire
from manager.dispatcher.core.assign import AssignmentChange
from protos import calls, connections, log_options, overlay, traffic, usage
from protos.call import decode_value
from protos.skep.v1 import dispatcher_pb2 as wire
from protos.skep.v1.identity_pb2 import IssueTokenResponse
from protos.skep.v1.logs_pb2 import LogsOrder
from protos.skep.v1.overlay_pb2 import SettledResponse
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.monitoring.logs import LogPosition
from skep.api.types.monitoring.node_health import HealthReport
from skep.api.types.nodes import NodeDescription
from skep.api.wire_version import VERSION


class ManagerWire:
    """Converts messages, so that the fake and its tests use the agent's own types."""

    def __init__(self, manager) -> None:
        self._manager = manager
        self.handlers = {
            calls.SESSION: self._session,
            calls.HEARTBEAT: self._heartbeat,
            calls.PING: lambda _: manager.ping(),
            calls.PAUSE: lambda request: manager.pause(request.session_id),
            calls.LEAVE: lambda _: manager.leave(),
            calls.REPORT_HEALTH: self._report_health,
            calls.WATCH_ASSIGNMENTS: self._assignments,
            calls.REPORT_TASKS: lambda request: manager.update_task_status(
                {update.task_id: status_from_wire(update.status) for update in request.updates}
            ),
            calls.ISSUE_TOKEN: self._issue_token,
            calls.WATCH_ORDERS: self._orders,
            calls.PUBLISH_LOGS: self._publish_logs,
            calls.WATCH_OVERLAYS: lambda _: (overlay.to_wire(u) async for u in manager.overlays()),
            calls.CONFIRM_OVERLAYS: lambda r: manager.confirm_overlays(r.sequence, r.draining),
            calls.REPORT_GATEWAY: lambda r: manager.report_gateway(overlay.report_from_wire(r)),
            calls.WAIT_SETTLED: self._wait_settled,
            calls.ATTACH: self._attach,
            calls.KEEP_ATTACHMENTS: lambda request: manager.keep_attachments(
                {(one.container_id, one.network_id) for one in request.attachments}
            ),
            calls.RENEW_KEYS: lambda _: manager.renew_keys(),
            calls.WATCH_ACCESS: lambda _: (
                message
                async for update in manager.watch_access()
                for message in split_access_update(update)
            ),
        }

    async def _session(self, request):
        networks = request.host_networks
        registration = SessionRequest(
            description=decode_value(request.description.msgpack, NodeDescription),
            previous_session_id=request.previous_session_id,
            address=request.address,
            manager_address=request.manager_address,
            data_path_address=request.data_path_address,
            host_networks=HostNetworks(
                subnets=(*networks.subnets,),
                routes=(*networks.routes,),
                bridges=(*networks.bridges,),
            ),
            is_probe=request.is_probe,
        )
        async for message in self._manager.session(registration):
            yield _session_to_wire(message)

    async def _heartbeat(self, request):
        await self._manager.heartbeat(
            request.session_id,
            connections.from_wire(request),
            usage.from_wire(request),
            traffic.from_wire(request),
        )
        return wire.HeartbeatResponse(
            period_ms=5000, counted_services=self._manager.counted_services
        )

    async def _report_health(self, request):
        hostnames = await self._manager.report_health(decode_value(request.report, HealthReport))
        return wire.ReportHealthResponse(hostnames=hostnames)

    async def _assignments(self, _request):
        async for message in self._manager.assignments():
            change = AssignmentChange([*message.items], [*message.removed])
            for encoded in change_to_wire(VERSION, (change, message.is_complete)):
                encoded.more_follows |= message.more_follows
                yield encoded

    async def _issue_token(self, request):
        token = self._manager.token_source(request.task_id, request.audience, request.lifetime_s)
        return IssueTokenResponse(
            token=token.value, lifetime_s=token.lifetime_s, vault_settings=token.vault_settings
        )

    async def _orders(self, _request):
        async for subscription in self._manager.listen_for_requests():
            yield LogsOrder(
                reading_id=subscription.subscription_id,
                options=log_options.to_wire(subscription.options),
                task_ids=subscription.task_ids,
                close=subscription.is_close,
                positions=log_options.positions_to_wire(subscription.positions),
                kept=log_options.kept_to_wire(subscription.kept),
            )

    async def _publish_logs(self, requests):
        first = await anext(requests)
        chunks = (_chunk_from_wire(request) async for request in requests)
        await self._manager.publish_logs(first.reading_id, chunks)

    async def _wait_settled(self, request):
        status = await self._manager.wait_overlays_settled(request.task_id)
        return SettledResponse(settled=status.is_settled, draining=status.is_draining)

    async def _attach(self, _request):
        return overlay.attachment_to_wire(await self._manager.attach())


def _chunk_from_wire(request):
    position = request.position
    return PublishLogsMessage(
        request.data,
        request.problem,
        position.task_id,
        LogPosition(position.moment_ns, position.count) if request.HasField("position") else None,
        request.watermark_ns,
    )


def _session_to_wire(message):
    if isinstance(message, LeaderRedirect):
        leader = wire.Manager(node_id=message.node_id, address=message.address)
        return wire.SessionMessage(leader=leader)
    return wire.SessionMessage(
        session_id=message.session_id,
        heartbeat_period_ms=round(message.heartbeat_s * 1000),
        managers=[wire.Manager(node_id=id_, address=address) for id_, address in message.managers],
        role=f"NODE_ROLE_{message.role.name}",
        availability=f"NODE_AVAILABILITY_{message.availability.name}",
        root_certificates=message.roots,
        renew_certificate=message.renew_certificate,
        trust_policy=message.trust_policy,
        has_access_policy=message.has_access_policy,
        reconnect_window_ms=round(message.reconnect_window_s * 1000),
        successor_address=message.successor_address,
        compatibility_level=message.compatibility_level,
        address_pools=message.address_pools,
        node_blocks=message.node_blocks,
        api_port=msgspec.msgpack.encode(message.api_port) if message.api_port else b"",
        link_mtu=message.link_mtu,
        has_wireguard=message.has_wireguard,
    )
