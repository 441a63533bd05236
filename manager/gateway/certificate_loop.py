"""The leader's loop that orders and renews ACME (Let's Encrypt) certificates for host names."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

import structlog
from msgspec.structs import replace

from manager.gateway.acme_server import AcmeServer, ConnectAcme
from manager.gateway.acme_session import AcmeSession, generate_account, generate_key
from manager.gateway.core import orders
from manager.gateway.core.acme_settings import AcmeSettings, load_acme_settings
from manager.gateway.core.certificates import are_gateways_attached, get_acme_service_update_ns
from manager.gateway.core.orders import AcmeError, DnsChallenge, OrderStatus, OrderStep, RenewalInfo
from manager.gateway.core.wildcards import is_wildcard, load_wildcards
from manager.gateway.dns01.request import SendTxtRequest
from manager.gateway.dns01.solver import DnsSolver
from manager.loops.controller import NEVER, run_controller
from manager.state.core.additions import KINDS
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import CERTIFICATES, CLUSTERS, CONFIGS, SECRETS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.certificate import ACCOUNT_ID, Certificate, PendingOrder, certificate_id
from manager.state.objects.service import Service
from manager.state.replicated_store import ReplicatedStore
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Unavailable
from skep.api.labels.certificate import list_host_names
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.process.clock import Clock
from skep.process.tasks import cancel, race

log = structlog.get_logger(__name__)

T = TypeVar("T")

_MAX_WORKERS = 20
_TICK_S = 0.25
_MAX_POLL_S = 60.0
_RETRY_S = 10.0
_VALIDATION_S = 2.0
# Sleeps are capped because the wall clock may jump.
_MAX_SLEEP_S = 60.0
# A node that never acknowledges its routes must not block renewals.
_NODES_TIMEOUT_S = 60.0


class CertificateLoop:
    """Starts a worker for each host name whose next order or renewal step is due.

    wait_confirmed: waits until all nodes have applied the routes of the current state.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        connect: ConnectAcme,
        send_txt_request: SendTxtRequest,
        wait_confirmed: Callable[[], Awaitable[None]],
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._session = AcmeSession(connect)
        self._dns = DnsSolver(store, clock, send_txt_request)
        self._wildcards: frozenset[str] = frozenset()
        self._wait_confirmed = wait_confirmed
        self._due_ns: dict[str, int] = {}
        self._workers: dict[str, asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Order and renew certificates until cancelled."""
        tables = SERVICES, CLUSTERS, SECRETS, CONFIGS
        try:
            await run_controller(
                self, self._store, self._clock, *(WatchFilter(table) for table in tables)
            )
        finally:
            await cancel(*self._workers.values())

    def resync(self, view: View) -> None:
        """Schedule all host names."""
        self._due_ns = dict.fromkeys((certificate.host for certificate in view.certificates), 0)
        self._wildcards = frozenset(load_wildcards(view))
        self._due_ns.update(dict.fromkeys(sorted(self._wildcards), 0))
        for service in view.services.by(label=HTTP_CERTIFICATE.name):
            self._schedule_hosts(service)

    def on_event(self, event: StoreEvent) -> None:
        """Schedule the host names of a changed service.

        Any other event may have changed the ACME settings, so it schedules all host names.
        """
        if isinstance(event.object, Service):
            self._schedule_hosts(event.object)
            self._schedule_hosts(event.old)
        else:
            self._due_ns = dict.fromkeys(self._due_ns, 0)

    async def reconcile(self) -> float:
        """Start the workers that are due; return the seconds until the next check."""
        view, now_ns = self._store.view(), self._now_ns()
        if self._wildcards != load_wildcards(view).keys():
            self.resync(view)
        if not self._due_ns and not self._workers:
            return NEVER
        if view.schema < KINDS[CERTIFICATES.kind]:  # wait until all managers are upgraded
            return _RETRY_S
        for host in [host for host, worker in self._workers.items() if worker.done()]:
            del self._workers[host]
            self._due_ns[host] = 0
            if is_wildcard(host):  # its result decides whether covered names renew their own
                self._due_ns = dict.fromkeys(self._due_ns, 0)
        for host in [host for host, due_ns in self._due_ns.items() if due_ns <= now_ns]:
            if host not in self._workers and self._has_room_for(host):
                self._check_host(view, host, now_ns)
        if self._workers:
            return _TICK_S
        next_due_ns = min(self._due_ns.values(), default=None)
        return NEVER if next_due_ns is None else min((next_due_ns - now_ns) / 1e9, _MAX_SLEEP_S)

    def _has_room_for(self, host: str) -> bool:
        """Return whether a worker may start. Wildcards may wait long, so they do not count."""
        return is_wildcard(host) or sum(not is_wildcard(h) for h in self._workers) < _MAX_WORKERS

    def _schedule_hosts(self, service: Service | None) -> None:
        if service is not None and HTTP_CERTIFICATE.is_set(service.spec.Labels):
            self._due_ns.update(dict.fromkeys(list_host_names(service.spec.Labels), 0))

    def _check_host(self, view: View, host: str, now_ns: int) -> None:
        """Compute the next step for a host name, and start a worker if the step is due."""
        stored = view.certificates.get(certificate_id(host))
        service_updated_ns = get_acme_service_update_ns(view, host)
        try:
            settings = load_acme_settings(view, host)
        except InvalidSpec:  # stored by an older release; the gateway status reports the error
            self._due_ns[host] = now_ns + int(_MAX_SLEEP_S * 1e9)
            return
        if stored is None and service_updated_ns is None:
            del self._due_ns[host]
            return
        certificate = stored or Certificate(id=certificate_id(host), host=host)
        step, self._due_ns[host] = orders.plan_next_step(certificate, settings, service_updated_ns)
        if self._due_ns[host] <= now_ns:
            self._workers[host] = asyncio.create_task(self._run_worker(step, certificate, settings))

    async def _run_worker(
        self, step: OrderStep, certificate: Certificate, settings: AcmeSettings
    ) -> None:
        try:
            try:
                await self._run_step(step, certificate, settings)
            except AcmeError as error:
                log.warning("certificate.order_failed", host=certificate.host, reason=str(error))
                latest = self._reload(certificate)
                await self._save(orders.with_failure(latest, error, settings, self._now_ns()))
        except Unavailable:
            await self._clock.sleep(_RETRY_S)
        except Exception:
            log.exception("loop.object_failed", kind="certificate", object_id=certificate.host)
            await self._clock.sleep(_MAX_POLL_S)

    async def _run_step(
        self, step: OrderStep, certificate: Certificate, settings: AcmeSettings
    ) -> None:
        match step:
            case OrderStep.PLACE:
                await self._place_order(certificate, settings)
            case OrderStep.CONTINUE:
                await self._continue_order(certificate, settings)
            case OrderStep.FETCH_RENEWAL_INFO:
                await self._fetch_renewal_info(certificate, settings)
            case OrderStep.CLEAN_UP:
                await self._dns.clean_up(certificate)
            case OrderStep.DELETE:
                await self._store.update(lambda tx: tx.certificates.remove(certificate.id))
                log.info("certificate.deleted", host=certificate.host)

    async def _place_order(self, certificate: Certificate, settings: AcmeSettings) -> None:
        issued = certificate.issued
        replaced = issued.pem if issued and issued.directory == settings.directory else b""
        url = await self._call(settings, lambda acme: acme.place_order(certificate.host, replaced))
        order = PendingOrder(
            url=url, directory=settings.directory, key=generate_key(), placed_ns=self._now_ns()
        )
        await self._save(replace(certificate, order=order))
        log.info("certificate.ordered", host=certificate.host)

    async def _continue_order(self, certificate: Certificate, settings: AcmeSettings) -> None:
        """Fetch the order's status from the CA, and send the request that this status calls for."""
        host, order = certificate.host, certificate.order
        assert order is not None
        progress = await self._call(settings, lambda acme: acme.read_order(order.url))
        if progress.status is OrderStatus.VALID:
            chain = await self._call(settings, lambda acme: acme.download(progress.url))
            await self._save(orders.with_chain(certificate, chain, self._now_ns()))
            log.info("certificate.issued", host=host)
            return
        if progress.dns_challenges and not orders.is_published(certificate):
            await self._publish(certificate, progress.dns_challenges)
            return
        if progress.status is OrderStatus.READY:
            await self._call(settings, lambda acme: acme.finalize(progress.url, host, order.key))
        elif orders.has_timed_out(order, self._now_ns()):
            raise AcmeError("the CA did not finish the order in time", is_refusal=True)
        elif progress.dns_challenges:
            urls = [challenge.url for challenge in progress.dns_challenges]
            await self._call(settings, lambda acme: list(map(acme.answer_challenge, urls)))
            await self._clock.sleep(_VALIDATION_S)
        elif progress.status is OrderStatus.CHALLENGED:
            await self._wait_for_nodes(host)
            await self._call(settings, lambda acme: acme.answer_challenge(progress.url))
        # Poll less often as the order ages.
        age_s = (self._now_ns() - order.placed_ns) / 1e9
        await self._clock.sleep(min(max(progress.retry_after_s, age_s / 5), _MAX_POLL_S))

    async def _publish(self, certificate: Certificate, challenges: Sequence[DnsChallenge]) -> None:
        """Publish all values before any answer: the CA's resolver may cache their shared record."""
        assert certificate.order is not None
        if await self._dns.publish(certificate, tuple(c.value for c in challenges)):
            # The order's time-out is for the CA, and must not count the wait for name servers.
            order = replace(certificate.order, is_published=True, placed_ns=self._now_ns())
            await self._save(replace(self._reload(certificate), order=order))

    async def _fetch_renewal_info(self, certificate: Certificate, settings: AcmeSettings) -> None:
        issued, info = certificate.issued, RenewalInfo()
        assert issued is not None
        with suppress(AcmeError):  # the planned renewal time still applies
            info = await self._call(settings, lambda acme: acme.fetch_renewal_info(issued.pem))
        await self._save(orders.with_renewal_info(certificate, info, self._now_ns()))

    async def _wait_for_nodes(self, host: str) -> None:
        """Wait until every node can answer HTTP-01 challenges: the CA may connect to any node."""

        async def wait_ready() -> None:
            while not are_gateways_attached(self._store.view(), host):
                await self._clock.sleep(_TICK_S)
            await self._wait_confirmed()

        async with race(wait_ready(), self._clock.sleep(_NODES_TIMEOUT_S)) as (ready, _):
            if ready.done():
                ready.result()
            else:
                log.warning("certificate.nodes_not_ready", host=host)

    async def _call(self, settings: AcmeSettings, request: Callable[[AcmeServer], T]) -> T:
        """Send a request to the ACME server, creating the cluster's account key on first use."""
        account = self._store.view().acme_accounts.get(ACCOUNT_ID)
        if account is None:
            new_account = generate_account()
            account = await self._store.update(
                lambda tx: tx.acme_accounts.get(ACCOUNT_ID) or tx.acme_accounts.create(new_account)
            )
        return await self._session.call(settings, account.key, request)

    def _reload(self, certificate: Certificate) -> Certificate:
        """Return a certificate with the TXT records that its worker has stored meanwhile."""
        return self._store.view().certificates.get(certificate.id) or certificate

    async def _save(self, certificate: Certificate) -> None:
        await self._store.update(partial(_upsert, certificate=certificate))


def _upsert(tx: Transaction, certificate: Certificate) -> None:
    if certificate.id in tx.certificates:
        tx.certificates.update(certificate)
    else:
        tx.certificates.create(certificate)
