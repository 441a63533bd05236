"""Check that every authoritative server of a zone has a challenge's TXT values.

The CA may ask any of them, and one wrong answer ends the order. They are asked directly, since a
resolver would cache a missing value.
"""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import dns.exception
import dns.flags
import dns.message
import dns.query
import dns.rdatatype
import dns.resolver

from manager.gateway.core.dns_zones import parse_server
from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest
from skep.api.outbound.timeouts import CALL_TIMEOUT_S, SHORT_CALL_TIMEOUT_S


def check_propagation(request: TxtRequest) -> None:
    """Ask all name servers. Errors: TxtError for the first that disagrees, or is silent."""
    servers = request.zone.name_servers or _find_name_servers(request.zone.name)
    with ThreadPoolExecutor() as pool:
        list(pool.map(partial(_check_server, request), servers))


def _find_name_servers(zone: str) -> list[str]:
    try:
        answer = dns.resolver.resolve(f"{zone}.", "NS", lifetime=CALL_TIMEOUT_S)
    except dns.exception.DNSException as error:
        raise TxtError(
            f"cannot find the NS records of {zone} ({type(error).__name__}): set name_servers"
        ) from None
    return sorted(record.to_text() for record in answer)


def _check_server(request: TxtRequest, server: str) -> None:
    """Check each address that answers. Others may be of an IP version that this node lacks."""
    host, port = parse_server(server)
    subject = f"the name server {server.removesuffix('.')}"
    try:
        addresses = {str(info[4][0]) for info in socket.getaddrinfo(host, port)}
    except (OSError, UnicodeError):
        raise TxtError(f"cannot resolve {subject}") from None
    responses = [r for address in addresses if (r := _ask(request.name, address, port)) is not None]
    if not responses:
        raise TxtError(f"{subject} does not answer: repair it, or list the others in name_servers")
    for response in responses:
        if problem := _find_problem(request, response):
            raise TxtError(f"{subject} {problem}")


def _ask(name: str, address: str, port: int) -> dns.message.Message | None:
    query = dns.message.make_query(name, "TXT", flags=0)
    try:
        return dns.query.udp_with_fallback(query, address, SHORT_CALL_TIMEOUT_S, port)[0]
    except (dns.exception.DNSException, OSError, EOFError):
        return None


def _find_problem(request: TxtRequest, response: dns.message.Message) -> str:
    if not response.flags & dns.flags.AA:
        return "is not authoritative for this name"
    expected = {value.encode() for value in request.values}
    records = [record for rrset in response.answer for record in rrset]
    values = {b"".join(r.strings) for r in records if r.rdtype == dns.rdatatype.TXT}
    if request.action is TxtAction.CHECK_ABSENT:
        return "still has the values" if values & expected else ""
    if values >= expected:
        return ""
    if alias := next((r for r in records if r.rdtype == dns.rdatatype.CNAME), None):
        return f"still answers with a CNAME to {alias} (for a delegation, set delegated_name)"
    return "lacks the new values"
