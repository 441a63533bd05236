"""The ApiPort gRPC service: nodes get their server certificates, and report on their ports."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from manager.api_port.ports import ApiPorts
from manager.caller import caller
from manager.raft.proposals import NotLeader
from protos.skep.v1 import api_port_pb2 as wire
from skep.api.errors import InvalidArgument
from skep.api.types.api_port import ApiPortReport
from skep.transport.server import ServerCall

_MAX_REPORT_BYTES: Final = 32 << 10


class ApiPortService:
    """Only the leader serves it; `get_ports` returns None on a follower."""

    def __init__(self, get_ports: Callable[[], ApiPorts | None]) -> None:
        self._get_ports = get_ports

    async def Sign(
        self, request: wire.ApiPortSignRequest, context: ServerCall
    ) -> wire.ApiPortSignResponse:
        """Sign the caller's certificate. Errors: NoSession, NotLeader, Conflict."""
        ports = self._require_ports()
        signed = await ports.sign(caller().node_id, request.session_id, request.signing_request)
        return wire.ApiPortSignResponse(certificate=msgspec.msgpack.encode(signed))

    def Report(
        self, request: wire.ApiPortReportRequest, context: ServerCall
    ) -> wire.ApiPortReportResponse:
        """Record the state of the caller's port. Errors: NoSession, NotLeader, InvalidArgument."""
        report = _decode_report(request.report) if request.report else None
        self._require_ports().record(caller().node_id, request.session_id, report)
        return wire.ApiPortReportResponse()

    def _require_ports(self) -> ApiPorts:
        if (ports := self._get_ports()) is None:
            raise NotLeader
        return ports


def _decode_report(report: bytes) -> ApiPortReport:
    if len(report) > _MAX_REPORT_BYTES:
        raise InvalidArgument(f"a report about a port may have at most {_MAX_REPORT_BYTES} bytes")
    try:
        return msgspec.msgpack.decode(report, type=ApiPortReport)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidArgument(f"invalid report about a port: {error}") from error
