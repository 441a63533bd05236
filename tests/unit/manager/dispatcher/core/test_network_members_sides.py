"""The DNS names of a rollout's sides."""

from contextlib import closing

from msgspec.structs import replace

from manager.dispatcher.core.network_members import build_overlay_service
from manager.rollouts.core.traffic import side_ids
from tests.unit.manager.stacks.harness import CANARY, Shop, service, stack


def test_side_has_a_short_name_unless_that_could_mean_another_service():
    with closing(Shop()) as shop:
        for image in ("v1", "v2"):
            web = service("web", image, labels=CANARY, networks=("net",))
            shop.deploy(stack(web, service("web-stable")))
        view, web_id = shop.view, shop.get("web").id
    own, tasks = view.networks.find(name="shop_net"), [*view.tasks.by(service=web_id)]
    external = replace(own, owner="", spec=replace(own.spec, Labels={}))
    canary, stable = side_ids(web_id)

    assert build_overlay_service(view, own, canary, tasks).names == (
        "shop_web-canary",
        "web-canary",
    )
    assert build_overlay_service(view, external, canary, tasks).names == ("shop_web-canary",)
    assert build_overlay_service(view, own, stable, tasks).names == ("shop_web-stable",)


def test_side_takes_no_traffic_from_another_services_alias():
    other = service("other", networks=("net",))
    networks = [replace(n, Aliases=["web-canary"]) for n in other.TaskTemplate.Networks]
    other = replace(other, TaskTemplate=replace(other.TaskTemplate, Networks=networks))
    with closing(Shop()) as shop:
        for image in ("v1", "v2"):
            shop.deploy(stack(service("web", image, labels=CANARY, networks=("net",)), other))
        view, web_id = shop.view, shop.get("web").id
    network, tasks = view.networks.find(name="shop_net"), view.tasks.by(service=web_id)

    side = build_overlay_service(view, network, side_ids(web_id)[0], tasks)

    assert side.names == ("shop_web-canary",)
