"""Certificate changes reach the nodes, for the affected services only."""

from __future__ import annotations

from msgspec.structs import replace

from agent.overlay.inbox import reassemble_updates
from manager.dispatcher.overlay_messages import split_update
from manager.gateway.core.certificates import find_affected_services
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.remove import remove_service
from manager.state.core.tables import SECRETS
from manager.state.core.watch import WatchFilter
from skep.api.access.principal import SYSTEM
from skep.api.types.networking.gateway import HostCertificate, HttpRoute
from skep.api.types.networking.overlay import NetworkUpdate, OverlayService, OverlayUpdate
from skep.api.types.secrets import SecretSpec
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES
from tests.fakes.acme import https_spec
from tests.fakes.web_certificates import make_certificate
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness


async def test_nodes_get_a_rotated_certificate_for_all_services_of_its_name():
    first, second, other = (make_certificate(name).pem for name in ("a.test", "a.test", "b.test"))
    async with overlay_harness() as harness:
        env, ids = harness.cluster.cluster.env, {}
        for name, data in (("one", first), ("two", other)):
            await create_object(env, SECRET, SecretSpec(Name=name, Data=data))
        for name, host, secret in (
            ("api", "a.test/api", None),
            ("web", "a.test", "one"),
            ("blog", "b.test", "two"),
        ):
            spec = replace(https_spec(host, secret, name), TaskTemplate=on_net(1).TaskTemplate)
            ids[name] = await harness.cluster.create(spec)

        def served(name):
            services = harness.views["w2"].networks.get("net", ({}, {}))[1]
            return ids[name] in services and [c.pem for c in services[ids[name]].http.certificates]

        await harness.cluster.settle(lambda: served("api") == served("web") == [first])
        with harness.cluster.store.watch(WatchFilter(SECRETS)) as changes:
            await rotate_secret_or_config(env, SECRET, "one", second, SYSTEM)
            view, events = harness.cluster.store.view(), await anext(changes)
        await harness.cluster.settle(lambda: served("api") == served("web") == [second])
        await remove_service(env, "web")
        await harness.cluster.settle(lambda: served("api") == [])

    assert {s.spec.Name for event in events for s in find_affected_services(view, event)} == {
        "api",
        "web",
    }


async def test_many_certificates_are_split_into_small_messages_and_rejoined():
    route = HttpRoute(port=80, certificates=(HostCertificate(names=("a",), pem=bytes(6000)),))
    services = tuple(OverlayService(id=str(n), names=("a",), http=route) for n in range(1000))
    change = NetworkUpdate(network_id="net", services=services)
    update = OverlayUpdate(networks=(change,), sequence=1)

    sent = list(split_update(update))

    assert max(message.ByteSize() for message in sent) < MESSAGE_LIMIT_BYTES

    async def stream():
        for message in sent:
            yield message

    assert [joined async for joined in reassemble_updates(stream())] == [update]
