"""The ApiPort gRPC service: nodes get their server certificates, and report on their ports."""

from __future__ import annotations

from typing import Final

import msgspec

from manager.api_port.ports import ApiPorts
from manager.caller import Caller
from manager.feature import on_leader
from manager.loops.term import Term
from protos import calls
from protos.call import decode_value
from protos.skep.v1 import api_port_pb2 as wire
from skep.api.types.auth.api_port import ApiPortReport


async def sign(
    term: Term, caller: Caller, request: wire.ApiPortSignRequest
) -> wire.ApiPortSignResponse:
    """Sign the caller's certificate. Errors: NoSession, Conflict."""
    ports = term.get(ApiPorts)
    signed = await ports.sign(caller.node_id, request.session_id, request.signing_request)
    return wire.ApiPortSignResponse(certificate=msgspec.msgpack.encode(signed))


def record(term: Term, caller: Caller, request: wire.ApiPortReportRequest) -> None:
    """Record the state of the caller's port. Errors: NoSession, InvalidArgument."""
    report = decode_value(request.report, ApiPortReport) if request.report else None
    term.get(ApiPorts).record(caller.node_id, request.session_id, report)


HANDLERS: Final = (
    on_leader(calls.SIGN_API_CERTIFICATE, sign),
    on_leader(calls.REPORT_API_PORT, record),
)
