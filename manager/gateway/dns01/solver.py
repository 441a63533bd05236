"""Publish the TXT values of a wildcard's order, and remove them afterwards."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from weakref import WeakValueDictionary

import structlog
from msgspec.structs import replace

from manager.gateway.core import txt_records
from manager.gateway.core.dns_zones import DnsZone
from manager.gateway.core.orders import AcmeError
from manager.gateway.core.wildcards import find_zones_secret, load_wildcards, read_wildcards
from manager.gateway.dns01.request import SendTxtRequest, TxtAction, TxtError, TxtRequest
from manager.state.objects.certificate import Certificate, TxtRecord
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# After this time a lagging server is reported. The order and its values stay for the next attempt.
_PROPAGATION_TIMEOUT_S = 120.0
_MIN_POLL_S = 2.0


class DnsSolver:
    """Changes the zones, and keeps each certificate's `txt_records` ahead of them."""

    def __init__(self, store: ReplicatedStore, clock: Clock, send: SendTxtRequest) -> None:
        self._store = store
        self._clock = clock
        self._send_request = send
        self._zone_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def publish(self, certificate: Certificate, values: tuple[str, ...]) -> bool:
        """Add values, and wait until the CA can see them. Return False if the settings changed.

        Errors:  AcmeError.
        """
        wildcard, order = certificate.host, certificate.order
        secret = find_zones_secret(self._store.view())
        zone = read_wildcards(secret).get(wildcard)
        if order is None or secret is None or zone is None:
            return False
        name = zone.get_record_name(wildcard)
        records = [
            TxtRecord(
                zone=zone.name,
                name=name,
                value=v,
                order_url=order.url,
                secret_id=secret.id,
                name_servers=zone.name_servers,
            )
            for v in values
        ]
        await self._update(certificate, lambda stored: txt_records.with_records(stored, records))
        request = TxtRequest(TxtAction.ADD, zone, name, values)
        try:
            await self._send(request)
            return await self._wait_propagated(
                wildcard, replace(request, action=TxtAction.CHECK_PRESENT)
            )
        except TxtError as error:
            raise AcmeError(f"cannot publish the TXT record {name}: {error}") from error

    async def clean_up(self, certificate: Certificate) -> None:
        """Remove the stale values of one name, or record the failure."""
        view = self._store.view()
        is_wanted = certificate.host in load_wildcards(view)
        if not (stale := txt_records.list_stale_records(certificate, is_wanted=is_wanted)):
            return
        first = stale[0]
        records = [r for r in stale if (r.zone, r.name) == (first.zone, first.name)]
        values = tuple(record.value for record in records)
        reason = ""
        if (zone := txt_records.find_zone(view, certificate.host, first)) is None:
            reason = f"the credentials for {first.zone} are gone, so remove it yourself"
        else:
            try:
                await self._send(TxtRequest(TxtAction.REMOVE, zone, first.name, values))
            except TxtError as error:
                reason = str(error)
        if not reason or await self._are_absent(records):
            await self._update(certificate, lambda c: txt_records.without_records(c, records))
            return
        log.warning("certificate.cleanup_failed", name=first.name, values=values, reason=reason)
        now_ns = self._store.now_ns()
        await self._update(
            certificate, lambda c: txt_records.with_failed_removal(c, records, reason, now_ns)
        )

    async def _are_absent(self, records: list[TxtRecord]) -> bool:
        """Return whether values need no removal: a person removed them, or none was ever added."""
        if not all(map(txt_records.is_settled, records)):
            return False
        first, values = records[0], tuple(record.value for record in records)
        zone = DnsZone(name=first.zone, wildcards=(), provider="", name_servers=first.name_servers)
        try:
            await self._send(TxtRequest(TxtAction.CHECK_ABSENT, zone, first.name, values))
        except TxtError:
            return False
        return True

    async def _wait_propagated(self, wildcard: str, check: TxtRequest) -> bool:
        start_s, ready_s = self._clock.now_s(), None
        while load_wildcards(self._store.view()).get(wildcard) == check.zone:
            if ready_s is not None:
                if (remaining_s := ready_s - self._clock.now_s()) <= 0:
                    return True
                await self._clock.sleep(min(remaining_s, _MIN_POLL_S))
                continue
            try:
                await self._send(check)
                ready_s = self._clock.now_s() + check.zone.delay_s
            except TxtError:
                if (waited_s := self._clock.now_s() - start_s) >= _PROPAGATION_TIMEOUT_S:
                    raise
                await self._clock.sleep(max(_MIN_POLL_S, waited_s / 5))
        return False

    async def _send(self, request: TxtRequest) -> None:
        # Some providers change a value by rewriting the whole record or zone.
        async with self._zone_locks.setdefault(request.zone.name, asyncio.Lock()):
            await self._send_request(request)

    async def _update(
        self, certificate: Certificate, change: Callable[[Certificate], Certificate]
    ) -> None:
        await self._store.update(
            lambda tx: tx.certificates.update(change(tx.certificates.require(certificate.id)))
        )
