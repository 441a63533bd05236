"""Add and remove TXT values by dynamic updates (RFC 2136), signed with TSIG (RFC 8945)."""

from __future__ import annotations

import socket

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.tsig
import dns.update

from manager.gateway.core.dns_zones import parse_server
from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest
from skep.api.outbound.timeouts import CALL_TIMEOUT_S


def send_update(request: TxtRequest) -> None:
    """Change all values in one update. Errors: TxtError."""
    zone = request.zone
    options = {key: str(value).strip() for key, value in zone.options.items()}
    key = dns.tsig.Key(options["key_name"], options["key_secret"], options["key_algorithm"])
    update = dns.update.UpdateMessage(zone.name, keyring=key)
    for value in request.values:
        if request.action is TxtAction.ADD:
            update.add(f"{request.name}.", zone.ttl_s, "TXT", f'"{value}"')
        else:
            update.delete(f"{request.name}.", "TXT", f'"{value}"')
    server = options["server"]
    response = _exchange(update, server)
    if response.rcode() != dns.rcode.NOERROR:
        raise TxtError(
            f"{server} answered {dns.rcode.to_text(response.rcode())}: check that it is the "
            f"primary of {zone.name}, and lets the key update this name"
        )
    if not response.had_tsig:
        raise TxtError(f"the answer of {server} is not signed")


def _exchange(update: dns.update.UpdateMessage, server: str) -> dns.message.Message:
    try:
        with socket.create_connection(parse_server(server), CALL_TIMEOUT_S) as sock:
            sock.settimeout(0)  # dnspython needs a non-blocking socket
            return dns.query.tcp(update, sock.getpeername()[0], CALL_TIMEOUT_S, sock=sock)
    except (dns.tsig.PeerBadTime, dns.tsig.BadTime):
        raise TxtError(f"the clocks of {server} and the leader differ too much") from None
    except dns.tsig.PeerError:
        raise TxtError(
            f"{server} refused the key: check its name, secret and algorithm, and its rights"
        ) from None
    except (dns.exception.Timeout, TimeoutError):
        raise TxtError(f"{server} did not answer within {CALL_TIMEOUT_S} s") from None
    except OSError as error:
        raise TxtError(f"cannot reach {server}: {error.strerror}") from None
    except (dns.exception.DNSException, EOFError) as error:
        raise TxtError(f"{server} gave no valid answer ({type(error).__name__})") from None
