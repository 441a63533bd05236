"""An in-memory ACME server, and a cluster whose leader orders certificates."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

from cryptography.hazmat.primitives.serialization import load_pem_private_key
from msgspec.structs import replace

from manager.gateway.acme_server import ConnectAcme
from manager.gateway.certificate_loop import CertificateLoop
from manager.gateway.core.orders import (
    AcmeError,
    DnsChallenge,
    OrderProgress,
    OrderStatus,
    RenewalInfo,
)
from manager.gateway.core.routes import build_route
from manager.gateway.core.status import build_gateway_status
from manager.gateway.core.wildcards import is_wildcard, list_certificate_names
from manager.gateway.dns01.request import SendTxtRequest
from manager.networks.operations import add_network, new_ingress_network
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.state.objects.certificate import Certificate, certificate_id
from manager.swarm.update import RotationFlags, update_swarm
from skep.api.types.networking.gateway import HttpRoute
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.process.tasks import cancel
from tests.fakes.dns_zones import FakeZones
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.fakes.web_certificates import make_certificate
from tests.unit.manager.orchestrator.core.world import replicas, spec

DAY_S = 24 * 3600


@dataclass
class FakeOrder:
    """An order and its progress."""

    host: str
    status: OrderStatus = OrderStatus.CHALLENGED
    chain: bytes = b""
    replaced_pem: bytes = b""


class FakeAcmeServer:
    """Implements `AcmeServer`. It issues certificates for 90 days.

    outage: the error of every request. failing: names whose challenges fail.
    """

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self.orders: list[FakeOrder] = []
        self.outage: AcmeError | None = None
        self.failing: set[str] = set()
        self.advice = RenewalInfo()

    def place_order(self, host: str, replaced_pem: bytes = b"") -> str:
        self._check()
        self.orders.append(FakeOrder(host, replaced_pem=replaced_pem))
        return str(len(self.orders) - 1)

    def read_order(self, url: str) -> OrderProgress:
        order = self._order(url)
        if order.status is OrderStatus.READY and order.host in self.failing:
            raise AcmeError("no such name", is_refusal=True)
        if order.status is OrderStatus.CHALLENGED and is_wildcard(order.host):
            challenges = DnsChallenge(url, f"wildcard-{url}"), DnsChallenge(url, f"apex-{url}")
            return OrderProgress(order.status, dns_challenges=challenges)
        return OrderProgress(order.status, url)

    def answer_challenge(self, url: str) -> None:
        self._order(url).status = OrderStatus.READY

    def finalize(self, url: str, host: str, key: bytes) -> None:
        order = self._order(url)
        certificate = make_certificate(
            *list_certificate_names(host),
            key=load_pem_private_key(key, None),
            start_ns=self._now_ns(),
        )
        order.status, order.chain = OrderStatus.VALID, certificate.chain

    def download(self, url: str) -> bytes:
        return self._order(url).chain

    def fetch_renewal_info(self, pem: bytes) -> RenewalInfo:
        del pem
        self._check()
        return self.advice

    def _order(self, url: str) -> FakeOrder:
        self._check()
        return self.orders[int(url)]

    def _check(self) -> None:
        if self.outage is not None:
            raise self.outage


def https_spec(
    hosts: str, certificate: str | None, name: str = "web", **labels: str
) -> ServiceSpec:
    """Return a service with host names, and the label `skep.http.certificate` unless None."""
    labels |= {"skep.http.port": "80", "skep.http.host": hosts}
    if certificate is not None:
        labels["skep.http.certificate"] = certificate
    return replace(spec(replicas(1)), Name=name, Labels=labels)


class HttpsCluster:
    """A cluster with the certificate loop. Its nodes confirm routes while `confirms` is set."""

    def __init__(self, services: ServiceCluster) -> None:
        self.services = services
        self.env = services.cluster.env
        self.acme = FakeAcmeServer(services.now_ns)
        self.connect: ConnectAcme = lambda *_: self.acme
        self.zones = FakeZones()
        self.send_txt_request: SendTxtRequest = self.zones.send
        self.confirms = asyncio.Event()
        self.confirms.set()
        self._running: list[asyncio.Task[None]] = []

    async def elect(self) -> None:
        """Start a new leader's loop in place of the current one."""
        await self.stop()
        store, clock = self.services.store, self.services.clock
        loop = CertificateLoop(
            store, clock, store.now_ns, self.connect, self.send_txt_request, self.confirms.wait
        )
        self._running = [asyncio.create_task(loop.run())]

    async def stop(self) -> None:
        """Stop the loop."""
        await cancel(*self._running)

    async def until(self, condition: Callable[[], object]) -> None:
        """Advance the clock in small steps until a condition holds."""
        async with asyncio.timeout(60):
            while not condition():
                await asyncio.sleep(0.002)
                self.services.advance(0.02)

    async def add_secret(self, name: str, data: bytes) -> None:
        """Create a secret."""
        await create_object(self.env, SECRET, SecretSpec(Name=name, Data=data))

    async def label(self, labels: dict[str, str]) -> None:
        """Add labels to the swarm."""
        [cluster] = self.services.store.view().clusters
        new_spec = replace(cluster.spec, Labels={**cluster.spec.Labels, **labels})
        await update_swarm(self.env, cluster.meta.version_index, new_spec, RotationFlags())

    async def use_zones(self, zones: bytes) -> None:
        """Configure wildcards, in the secret `zones`."""
        await self.add_secret("zones", zones)
        await self.label({"skep.acme.dns": "zones"})

    def route(self, service: str = "web") -> HttpRoute:
        """Return a service's route on the ingress network."""
        view = self.services.store.view()
        [ingress] = view.networks
        return build_route(view, view.services.find(name=service), ingress, ())

    def served(self, service: str = "web") -> dict[str, bytes]:
        """Return the certificates in a service's route, by host name."""
        return {
            name: certificate.pem
            for certificate in self.route(service).certificates
            for name in certificate.names
        }

    def stored(self, host: str) -> Certificate | None:
        """Return the record of a host name's ACME certificate."""
        return self.services.store.view().certificates.get(certificate_id(host))

    def problems(self) -> list[str]:
        """Return the problems that `skep doctor` would print."""
        return build_gateway_status(self.services.store.view(), {}, self.services.now_ns()).Problems


@asynccontextmanager
async def https_cluster() -> AsyncIterator[HttpsCluster]:
    """Run a cluster with an ingress network; `elect` starts its certificate loop."""
    async with service_cluster() as services:
        await services.store.update(lambda tx: add_network(tx, new_ingress_network()))
        cluster = HttpsCluster(services)
        try:
            yield cluster
        finally:
            await cluster.stop()
