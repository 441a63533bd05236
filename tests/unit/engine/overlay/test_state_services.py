"""`docker network inspect --verbose` on a node without a manager."""

from __future__ import annotations

from engine.overlay.networks import put_overlay, set_members, set_services
from skep.api.types.networking.overlay import Member, OverlayService
from tests.fakes.node_api import NodeApi
from tests.fakes.overlay import overlay_network


async def test_only_the_verbose_inspect_lists_services_and_their_tasks() -> None:
    api = await NodeApi.boot()
    env = api.daemon.overlay
    task = Member(id="t", names=("web.1.t",), addresses=("10.0.0.3",), node_address="192.0.2.2")
    service = OverlayService(
        id="s", names=("web", "www"), addresses=("10.0.0.2",), targets={"t": 1}
    )
    await put_overlay(env, overlay_network("n1", "front", ("10.0.0.0/24", 4097)))
    await set_members(env, "n1", {"t": task}, replace_all=True)
    await set_services(env, "n1", {"s": service}, replace_all=True)

    verbose = await api.call("root", "GET /networks/front?verbose=1")
    plain = await api.call("root", "GET /networks/front")
    await api.daemon.kill()

    assert (list(verbose["Services"]), "Services" in plain) == (["web"], False)
    assert verbose["Services"]["web"]["VIP"] == "10.0.0.2"
    assert verbose["Services"]["web"]["Tasks"] == [
        {
            "Name": "web.1.t",
            "EndpointID": "t",
            "EndpointIP": "10.0.0.3",
            "Info": {"Host IP": "192.0.2.2"},
        }
    ]
