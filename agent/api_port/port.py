"""Carry out the leader's order for the API's TLS port, and keep its certificate current."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Never

import msgspec
import structlog

from agent.api_port.listener import PortListener
from agent.api_port.saved import SavedPort, ServerIdentity, read_saved_port, write_saved_port
from agent.link.link import Link
from protos import calls
from protos.call import decode_value
from protos.skep.v1.api_port_pb2 import ApiPortReportRequest, ApiPortSignRequest
from skep.api.errors import Conflict, SkepError, Unsupported
from skep.api.http.listeners import CannotListen
from skep.api.labels.table.api_port import TLS_NAMES
from skep.api.types.auth.api_port import (
    ApiPortOrder,
    ApiPortReport,
    ApiPortState,
    SignedCertificate,
)
from skep.api.types.monitoring.node_health import NodeProblem
from skep.pki.certificates import compute_renewal_time, load_certificate, new_csr
from skep.pki.keys import key_to_pem, new_key
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock, read_datetime
from skep.process.notifier import Notifier
from skep.process.tasks import finish_in_thread, wait_first
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S: Final = 60.0
_RECHECK_INTERVAL_S: Final = 2.0  # shorter, so that a problem clears soon after it is fixed
_WITHHELD_NAMES_RETRY_S: Final = 600.0
_BACKOFF: Final = Backoff(initial_s=0.5, max_s=30.0)
_OWN_SETTINGS: Final = (
    "it keeps the TLS port of its own configuration; to change that, remove the port from its "
    "daemon.json or flags, and restart the daemon"
)


@dataclass(frozen=True, slots=True)
class ApiPortEnv:
    """The dependencies of the port.

    has_own_tls:          the daemon's configuration has a TLS port, which takes precedence.
    find_blocking_chain:  returns the firewall's chain that drops connections to a port, or "".
    """

    path: Path
    has_own_tls: bool
    clock: Clock
    random: RandomSource
    find_blocking_chain: Callable[[int], Awaitable[str]]


class ApiPort:
    """The port's state. `run` serves it, and `run_session` talks to the leader."""

    def __init__(self, env: ApiPortEnv) -> None:
        self._env = env
        self._changed = Notifier()
        self._saved: SavedPort | None = None
        self._refusal = ""
        self.order: ApiPortOrder | None = None
        self.identity: ServerIdentity | None = None
        self.report: ApiPortReport | None = None

    async def load(self) -> None:
        """Read the last order. Call this before the node's session starts."""
        self._saved = await asyncio.to_thread(read_saved_port, self._env.path)
        if self._saved is not None:
            self.order = self._saved.order
            self.identity = None if self._env.has_own_tls else self._saved.identity

    def set_order(self, order: ApiPortOrder | None) -> None:
        """Accept the leader's order; None closes the port, and deletes its key."""
        if order != self.order:
            self.order, self._refusal = order, ""
            if order is None:
                self.identity = None
            self._changed.notify()

    def list_problems(self) -> list[NodeProblem]:
        """Return a warning if users cannot rely on the port."""
        report = self.report
        if report is None or not report.message or report.state is ApiPortState.OWN_SETTINGS:
            return []
        message = f"the API's TLS port: {report.message}"
        return [NodeProblem(reason="tls-port", message=message, is_error=False)]

    async def run(self, listener: PortListener) -> None:
        """Keep the port as it is ordered, until cancelled."""
        try:
            while True:
                await self._reconcile(listener)
        finally:
            await listener.close()

    async def run_session(self, link: Link) -> None:
        """Renew the certificate and report the port's state, while the session lasts."""
        await wait_first(self._renew(link), self._report(link))

    async def _reconcile(self, listener: PortListener) -> None:
        inputs = order, identity, _ = self.order, self.identity, self._refusal
        listen_error = await _serve(listener, order, identity)
        # Do not save a port that is taken: after a restart, it might be taken from its owner.
        should_keep_file = listen_error and order is not None and order.may_store_key
        save_error = "" if should_keep_file else await self._save(order, identity)
        report = None
        if order is not None:
            report = await self._build_report(order, identity, listen_error, save_error)
        if report != self.report:
            self.report = report
            state, message = (report.state.value, report.message) if report else ("closed", "")
            log.info("api_port.changed", state=state, message=message)
            self._changed.notify()
        waits = [
            self._changed.wait_for(lambda: inputs != (self.order, self.identity, self._refusal))
        ]
        if order is not None or save_error:
            has_problem = save_error or self.list_problems()
            waits.append(
                self._env.clock.sleep(_RECHECK_INTERVAL_S if has_problem else _CHECK_INTERVAL_S)
            )
        await wait_first(*waits)

    async def _build_report(
        self,
        order: ApiPortOrder,
        identity: ServerIdentity | None,
        listen_error: str,
        save_error: str,
    ) -> ApiPortReport:
        def build(state: ApiPortState, *messages: str) -> ApiPortReport:
            names = identity.signed.names if identity and state is ApiPortState.SERVING else ()
            message = "; ".join(filter(None, messages))
            return ApiPortReport(order=order, state=state, message=message, names=names)

        if self._env.has_own_tls:
            return build(ApiPortState.OWN_SETTINGS, _OWN_SETTINGS)
        if error := listen_error or self._refusal:
            return build(ApiPortState.FAILED, error)
        if identity is None or identity.signed.revision != order.revision:
            return build(ApiPortState.PENDING)
        firewall = _describe_firewall(await self._env.find_blocking_chain(order.port), order.port)
        return build(ApiPortState.SERVING, firewall, _describe_withheld_names(identity), save_error)

    async def _save(self, order: ApiPortOrder | None, identity: ServerIdentity | None) -> str:
        """Bring the file up to date; return a warning if that fails."""
        saved = SavedPort(order, identity) if order and identity and order.may_store_key else None
        if saved != self._saved:
            try:
                await finish_in_thread(write_saved_port, self._env.path, saved)
            except OSError as error:
                return f"cannot write {self._env.path}, which a restart needs: {error.strerror}"
            self._saved = saved
        return ""

    def _needs_certificate(self) -> bool:
        order, identity = self.order, self.identity
        if order is None or self._env.has_own_tls:
            return False
        return (
            identity is None
            or identity.signed.revision != order.revision
            or identity.renew_at_s <= self._env.clock.now_ns() / SECOND_NS
            or self._is_postdated(identity)
        )

    def _is_postdated(self, identity: ServerIdentity) -> bool:
        certificate = load_certificate(identity.signed.certificate.encode())
        return certificate.not_valid_before_utc > read_datetime(self._env.clock)

    async def _renew(self, link: Link) -> Never:
        attempts = 0
        while True:
            await self._changed.wait_for(lambda: self.order is not None)
            if not self._needs_certificate():
                attempts = 0
                await wait_first(
                    self._changed.wait_for(self._needs_certificate),
                    self._env.clock.sleep(_CHECK_INTERVAL_S),
                )
                continue
            order, attempts = self.order, attempts + 1
            await self._request_certificate(link)
            if self._needs_certificate():  # a failure, or a certificate for a newer order
                await self._wait_for_other_order(order, attempts)

    async def _wait_for_other_order(self, order: ApiPortOrder | None, attempts: int) -> None:
        await wait_first(
            self._changed.wait_for(lambda: self.order != order),
            self._env.clock.sleep(_BACKOFF.delay_s(attempts, self._env.random())),
        )

    async def _request_certificate(self, link: Link) -> None:
        key, order = new_key(), self.order
        try:
            request = ApiPortSignRequest(session_id=link.session_id, signing_request=new_csr(key))
            response = await link.call(calls.SIGN_API_CERTIFICATE, request)
            signed = decode_value(response.certificate, SignedCertificate, Unsupported)
        except SkepError as error:
            log.warning("api_port.certificate_not_issued", error=error.message)
            if isinstance(error, Conflict) and order == self.order:
                self._refusal = error.message
                self._changed.notify()
            return
        if self.order is None:
            return
        certificate = load_certificate(signed.certificate.encode())
        validity = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        renew_at_s = compute_renewal_time(*validity, self._env.random()).timestamp()
        if signed.withheld_names:  # the other node may give them up
            renew_at_s = self._env.clock.now_ns() / SECOND_NS + _WITHHELD_NAMES_RETRY_S
        self.identity = ServerIdentity(
            key=key_to_pem(key).decode(), signed=signed, renew_at_s=renew_at_s
        )
        self._refusal = ""
        self._changed.notify()

    async def _report(self, link: Link) -> Never:
        def to_request(report: ApiPortReport | None) -> ApiPortReportRequest:
            encoded = b"" if report is None else msgspec.msgpack.encode(report)
            return ApiPortReportRequest(session_id=link.session_id, report=encoded)

        async def build() -> ApiPortReportRequest:
            return to_request(self.report)

        await link.report(
            calls.REPORT_API_PORT,
            build,
            lambda sent: self._changed.wait_for(lambda: to_request(self.report) != sent),
            assumed=to_request(None),
        )


async def _serve(
    listener: PortListener, order: ApiPortOrder | None, identity: ServerIdentity | None
) -> str:
    """Open or close the port; return why that failed. An outdated certificate serves meanwhile."""
    if order is None or identity is None:
        await listener.close()
        return ""
    try:
        await listener.serve(order.port, identity, has_dashboard=order.has_dashboard)
    except CannotListen as error:
        return f"{error.message}: free the port, or choose another with `skep cluster tls --port`"
    return ""


def _describe_firewall(chain: str, port: int) -> str:
    if not chain:
        return ""
    return (
        f"its firewall drops connections to {port}/tcp: allow them (see `nft list chain {chain}`)"
    )


def _describe_withheld_names(identity: ServerIdentity) -> str:
    if not (names := ", ".join(identity.signed.withheld_names)):
        return ""
    return (
        f"its certificate lacks {names}, which another node has too: rename one of them, or "
        f"assign the name with the node's label {TLS_NAMES}"
    )
