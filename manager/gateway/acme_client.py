"""ACME client (RFC 8555) built on Certbot's `acme` library. Imported on first use."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from josepy.jwa import ES256
from josepy.jwk import JWKEC
from requests.adapters import HTTPAdapter

from manager.gateway.core.acme_settings import CA, AcmeSettings
from manager.gateway.core.orders import AcmeError, OrderProgress, OrderStatus, RenewalInfo

_TIMEOUT_S = 15
# After these errors the same request may succeed, so the order is kept.
_TRANSIENT_ERRORS = frozenset({"badNonce", "serverInternal", "rateLimited"})


class AcmeClient:
    """Implements `AcmeServer`. Registers the account on the first request that needs it."""

    def __init__(self, settings: AcmeSettings, account_key: bytes) -> None:
        self._settings = settings
        self._network = client.ClientNetwork(
            JWKEC.load(account_key), alg=ES256, user_agent="skep", timeout=_TIMEOUT_S
        )
        self._network.session.mount("https://", _ExtraRootsAdapter(settings.ca))
        # Record each response, since the library's exceptions omit its status and headers.
        self._network.session.hooks["response"].append(self._record_response)
        self._last_response: requests.Response | None = None
        self._client: client.ClientV2 | None = None

    def place_order(self, host: str) -> str:
        """Create an order for a certificate; return the order's URL."""
        with self._translate_errors():
            identifier = messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host)
            order = messages.NewOrder(identifiers=[identifier])
            return self._post(self._get_client().directory["newOrder"], order).headers["Location"]

    def read_order(self, url: str) -> OrderProgress:
        """Return an order's progress. An invalid order raises AcmeError with the CA's reason."""
        with self._translate_errors():
            order = messages.Order.from_json(self._post(url).json())
            if order.status == messages.STATUS_VALID:
                return OrderProgress(OrderStatus.VALID, order.certificate)
            if order.status == messages.STATUS_READY:
                return OrderProgress(OrderStatus.READY, order.finalize)
            if order.status == messages.STATUS_PROCESSING:
                return OrderProgress(OrderStatus.WAITING, retry_after_s=self._parse_retry_after_s())
            return self._read_challenge(order)

    def answer_challenge(self, url: str) -> None:
        """Notify the ACME server that an HTTP-01 challenge is ready for validation."""
        with self._translate_errors():
            self._post(url, challenges.HTTP01Response())

    def finalize(self, url: str, host: str, key: bytes) -> None:
        """Finalize a ready order by submitting a CSR for `key`, a private key in PEM."""
        with self._translate_errors():
            csr = x509.load_pem_x509_csr(crypto_util.make_csr(key, [host]))
            self._post(url, messages.CertificateRequest(csr=csr))

    def download(self, url: str) -> bytes:
        """Return the chain of a valid order in PEM."""
        with self._translate_errors():
            return self._post(url).content

    def fetch_renewal_info(self, pem: bytes) -> RenewalInfo:
        """Fetch a certificate's ACME Renewal Information (ARI, RFC 9773)."""
        with self._translate_errors():
            renew_at, _ = self._get_client().renewal_time(pem)
            if renew_at is None:
                return RenewalInfo()
            retry_after_s = self._parse_retry_after_s() or RenewalInfo().retry_after_s
            return RenewalInfo(int(renew_at.timestamp()) * 10**9, retry_after_s)

    def _read_challenge(self, order: messages.Order) -> OrderProgress:
        [url] = order.authorizations
        authorization = messages.Authorization.from_json(self._post(url).json())
        http_challenges = [
            c for c in authorization.challenges if isinstance(c.chall, challenges.HTTP01)
        ]
        if order.status != messages.STATUS_PENDING:
            error = next(
                (challenge.error for challenge in http_challenges if challenge.error), order.error
            )
            reason = _describe_error(error) if error else "the CA has invalidated the order"
            raise AcmeError(reason, is_refusal=True)
        if authorization.status == messages.STATUS_PENDING:
            if not http_challenges:
                raise AcmeError("the CA offers no HTTP-01 challenge", is_refusal=True)
            if http_challenges[0].status == messages.STATUS_PENDING:
                return OrderProgress(OrderStatus.CHALLENGED, http_challenges[0].uri)
        return OrderProgress(OrderStatus.WAITING, retry_after_s=self._parse_retry_after_s())

    def _get_client(self) -> client.ClientV2:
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
        header = (
            ""
            if self._last_response is None
            else self._last_response.headers.get("Retry-After", "")
        )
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
        directory = self._settings.directory
        if isinstance(error, requests.exceptions.SSLError):
            return AcmeError(
                f"TLS to {directory} failed ({_describe_root_cause(error)}): see the label {CA}"
            )
        if isinstance(error, OSError) and not isinstance(error, requests.JSONDecodeError):
            return AcmeError(f"cannot reach {directory}: {_describe_root_cause(error)}")
        status = 0 if self._last_response is None else self._last_response.status_code
        is_refusal, retry_after_s = (
            400 <= status < 500 and status != 429,
            self._parse_retry_after_s(),
        )
        if isinstance(error, messages.Error):
            is_refusal = is_refusal and error.code not in _TRANSIENT_ERRORS
            return AcmeError(
                _describe_error(error), is_refusal=is_refusal, retry_after_s=retry_after_s
            )
        reason = f"{directory} gave no ACME response (status {status}, {type(error).__name__})"
        return AcmeError(reason, is_refusal=is_refusal, retry_after_s=retry_after_s)


class _ExtraRootsAdapter(HTTPAdapter):
    """Trusts extra root CAs in addition to the system's; `requests` only accepts a CA file."""

    def __init__(self, roots: str) -> None:
        super().__init__()
        self._context = ssl.create_default_context()
        if roots:
            self._context.load_verify_locations(cadata=roots)

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host_params, pool_kwargs = super().build_connection_pool_key_attributes(*args, **kwargs)
        return host_params, {**pool_kwargs, "ssl_context": self._context}


def _describe_error(error: messages.Error) -> str:
    kind = error.typ.rpartition(":")[2]
    return f"the CA returned an error: {error.detail or error.description or 'no reason'} ({kind})"


def _describe_root_cause(error: BaseException) -> str:
    while (cause := error.__cause__ or error.__context__) is not None:
        error = cause
    message = getattr(error, "verify_message", None) or getattr(error, "strerror", None)
    return str(message or error)
