"""ACME client (RFC 8555) built on Certbot's `acme` library.

The library is large, so it is imported lazily inside the methods, which all run in threads.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

import json
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import TYPE_CHECKING, Any

from cryptography import x509

from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import (
    AcmeError,
    DnsChallenge,
    OrderProgress,
    OrderStatus,
    RenewalInfo,
)
from manager.gateway.core.wildcards import is_wildcard, list_certificate_names
from skep.api.labels.table.cluster import ACME_CA
from skep.api.outbound.core.senders import OutboundResponse, describe_foreign, is_foreign
from skep.api.outbound.requests_session import create_session, describe_root_cause
from skep.api.outbound.timeouts import ACME_TIMEOUT_S
from skep.api.outbound.tls import create_client_context
from skep.process.times import SECOND_NS

if TYPE_CHECKING:
    import requests
    from acme import client, messages

_ERROR_PREFIXES = ("urn:ietf:params:acme:error:", "urn:acme:error:")
# After these errors the same request may succeed, so the order is kept.
_TRANSIENT_ERRORS = frozenset({"badNonce", "serverInternal", "rateLimited"})


class AcmeClient:
    """Implements `AcmeServer`. Registers the account on the first request that needs it."""

    def __init__(self, settings: AcmeSettings, account_key: bytes) -> None:
        from acme import client
        from josepy.jwa import ES256
        from josepy.jwk import JWKEC

        self._settings = settings
        self._network = client.ClientNetwork(
            JWKEC.load(account_key), alg=ES256, user_agent="skep", timeout=ACME_TIMEOUT_S
        )
        self._network.session = create_session(
            create_client_context(settings.ca.encode(), keeps_system_cas=True)
        )
        # Record each response, since the library's exceptions omit its status and headers.
        self._network.session.hooks["response"].append(self._record_response)
        self._last_response: requests.Response | None = None
        self._client: client.ClientV2 | None = None

    def place_order(self, host: str, replaced_pem: bytes = b"") -> str:
        """Create an order for a certificate; return the order's URL."""
        from acme import messages

        identifiers = [
            messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=name)
            for name in list_certificate_names(host)
        ]
        with self._translate_errors():
            directory = self._get_client().directory
        if "renewalInfo" in directory.to_partial_json() and (
            replaces := _compute_certificate_id(replaced_pem)
        ):
            try:
                return self._create_order(_build_renewal_order(identifiers, replaces))
            except AcmeError as error:
                # Fall back to a plain order if the CA refuses: an earlier order may already have
                # replaced this certificate, or another account may own it.
                if not error.is_refusal:
                    raise
        return self._create_order(messages.NewOrder(identifiers=identifiers))

    def read_order(self, url: str) -> OrderProgress:
        """Return an order's progress. An invalid order raises AcmeError with the CA's reason."""
        from acme import messages

        with self._translate_errors():
            order = messages.Order.from_json(self._post(url).json())
            if order.status == messages.STATUS_VALID:
                return OrderProgress(OrderStatus.VALID, order.certificate)
            if order.status == messages.STATUS_READY:
                return OrderProgress(OrderStatus.READY, order.finalize)
            if order.status == messages.STATUS_PROCESSING:
                return OrderProgress(OrderStatus.WAITING, retry_after_s=self._parse_retry_after_s())
            return self._read_challenges(order)

    def answer_challenge(self, url: str) -> None:
        """Notify the ACME server that a challenge is ready for validation."""
        from acme import challenges

        with self._translate_errors():
            self._post(url, challenges.HTTP01Response())  # an empty object, as for DNS-01

    def finalize(self, url: str, host: str, key: bytes) -> None:
        """Finalize a ready order by submitting a CSR for `key`, a private key in PEM."""
        from acme import crypto_util, messages

        with self._translate_errors():
            csr = x509.load_pem_x509_csr(crypto_util.make_csr(key, list_certificate_names(host)))
            self._post(url, messages.CertificateRequest(csr=csr))

    def download(self, url: str) -> bytes:
        """Return the chain of a valid order in PEM."""
        with self._translate_errors():
            response = self._post(url)
            if is_foreign(received := _to_outbound(response), has_own_format=not received.is_html):
                raise AcmeError(self._describe_non_acme_response(received))
            return response.content

    def fetch_renewal_info(self, pem: bytes) -> RenewalInfo:
        """Fetch a certificate's ACME Renewal Information (ARI, RFC 9773)."""
        with self._translate_errors():
            renew_at, _ = self._get_client().renewal_time(pem)
            if renew_at is None:
                return RenewalInfo()
            retry_after_s = self._parse_retry_after_s() or RenewalInfo().retry_after_s
            return RenewalInfo(int(renew_at.timestamp()) * SECOND_NS, retry_after_s)

    def _create_order(self, order: messages.NewOrder) -> str:
        with self._translate_errors():
            return self._post(self._get_client().directory["newOrder"], order).headers["Location"]

    def _read_challenges(self, order: messages.Order) -> OrderProgress:
        from acme import challenges, messages

        uses_dns = any(is_wildcard(identifier.value) for identifier in order.identifiers or ())
        kind = challenges.DNS01 if uses_dns else challenges.HTTP01
        authorizations = [
            messages.Authorization.from_json(self._post(url).json()) for url in order.authorizations
        ]
        if order.status != messages.STATUS_PENDING:
            errors = (c.error for a in authorizations for c in a.challenges if c.error)
            error = next(errors, order.error)
            reason = _describe_error(error) if error else "the CA has invalidated the order"
            raise AcmeError(reason, is_refusal=True)
        pending = []
        for authorization in authorizations:
            if authorization.status == messages.STATUS_PENDING:
                offered = [c for c in authorization.challenges if isinstance(c.chall, kind)]
                if not offered:
                    reason = f"the CA offers no {kind.typ.upper()} challenge"
                    raise AcmeError(reason, is_refusal=True)
                if offered[0].status == messages.STATUS_PENDING:
                    pending.append(offered[0])
        if pending and uses_dns:
            values = (DnsChallenge(c.uri, c.validation(self._network.key)) for c in pending)
            return OrderProgress(OrderStatus.CHALLENGED, dns_challenges=tuple(values))
        if pending:
            return OrderProgress(OrderStatus.CHALLENGED, pending[0].uri)
        return OrderProgress(OrderStatus.WAITING, retry_after_s=self._parse_retry_after_s())

    def _get_client(self) -> client.ClientV2:
        from acme import client

        if self._client is None:
            directory = client.ClientV2.get_directory(self._settings.directory, self._network)
            self._client = client.ClientV2(directory, self._network)
        return self._client

    def _post(self, url: str, body: Any = None) -> requests.Response:
        acme = self._get_client()
        if self._network.account is None:
            self._register(acme)
        return self._network.post(url, body, new_nonce_url=acme.directory["newNonce"])

    def _register(self, acme: client.ClientV2) -> None:
        """Register the account, or update its contact if the key is already registered."""
        from acme import errors, messages

        registration = messages.NewRegistration.from_data(
            email=self._settings.email or None, terms_of_service_agreed=True
        )
        try:
            acme.new_account(registration)
        except errors.ConflictError as conflict:
            resource = messages.RegistrationResource(
                uri=conflict.location, body=messages.Registration()
            )
            account = acme.query_registration(resource)
            if registration.contact and account.body.contact != registration.contact:
                self._post(account.uri, messages.UpdateRegistration(contact=registration.contact))

    def _record_response(self, response: requests.Response, **_: object) -> None:
        self._last_response = response

    def _parse_retry_after_s(self) -> float:
        response = self._last_response
        header = "" if response is None else response.headers.get("Retry-After", "")
        try:
            if header.isdecimal():
                return float(header[:12])
            return max(0.0, (parsedate_to_datetime(header) - datetime.now(UTC)).total_seconds())
        except (TypeError, ValueError):
            return 0.0

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        self._last_response = None
        try:
            yield
        except AcmeError:
            raise
        # The library raises arbitrary exceptions on a malformed response.
        except Exception as error:
            raise self._to_acme_error(error) from error

    def _to_acme_error(self, error: Exception) -> AcmeError:
        import requests

        directory = self._settings.directory
        if isinstance(error, requests.exceptions.SSLError):
            return AcmeError(
                f"TLS to {directory} failed ({describe_root_cause(error)}): see the label {ACME_CA}"
            )
        if isinstance(error, OSError) and not isinstance(error, requests.JSONDecodeError):
            return AcmeError(f"cannot reach {directory}: {describe_root_cause(error)}")
        if self._last_response is None:
            return AcmeError(f"{directory} gave no ACME response ({type(error).__name__})")
        response, retry_after_s = _to_outbound(self._last_response), self._parse_retry_after_s()
        problem = _parse_problem(response.body)
        if problem is None or is_foreign(response, has_own_format=True):
            return AcmeError(
                self._describe_non_acme_response(response), retry_after_s=retry_after_s
            )
        is_refusal = (
            400 <= response.status < 500
            and response.status != 429
            and problem.code not in _TRANSIENT_ERRORS
        )
        return AcmeError(
            _describe_error(problem), is_refusal=is_refusal, retry_after_s=retry_after_s
        )

    def _describe_non_acme_response(self, response: OutboundResponse) -> str:
        return f"{self._settings.directory} gave no ACME response: {describe_foreign(response)}"


def _build_renewal_order(
    identifiers: list[messages.Identifier], replaced_id: str
) -> messages.NewOrder:
    """Return an order that names the certificate that it replaces (RFC 9773, section 5)."""
    from acme import messages
    from josepy.json_util import field

    class RenewalOrder(messages.NewOrder):
        replaces: str = field("replaces")

    return RenewalOrder(identifiers=identifiers, replaces=replaced_id)


def _to_outbound(response: requests.Response) -> OutboundResponse:
    return OutboundResponse(response.status_code, response.headers, response.content)


def _parse_problem(body: bytes) -> messages.Error | None:
    """Parse a response body as an ACME problem document; return None if it is not one.

    The library treats any JSON object as an error, and ignores the body of a 409.
    """
    from acme import messages

    try:
        document = json.loads(body)
        if document["type"].startswith(_ERROR_PREFIXES):
            fields = {"type": document["type"], "detail": str(document.get("detail") or "")}
            problem: messages.Error = messages.Error.from_json(fields)
            return problem
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        pass
    return None


def _compute_certificate_id(pem: bytes) -> str:
    """Return a certificate's identifier (RFC 9773, section 4.1); "" if it has none."""
    try:
        certificate = x509.load_pem_x509_certificate(pem)
        authority = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except (ValueError, x509.ExtensionNotFound):
        return ""
    if not authority.value.key_identifier:
        return ""
    serial = certificate.serial_number
    parts = (
        authority.value.key_identifier,
        serial.to_bytes(serial.bit_length() // 8 + 1, signed=True),
    )
    return ".".join(urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


def _describe_error(error: messages.Error) -> str:
    kind = error.typ.rpartition(":")[2]
    return f"the CA returned an error: {error.detail or error.description or 'no reason'} ({kind})"
