"""An update outside a deploy, as by `docker stack deploy`, removes the labels of `x-skep`."""

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.deploys import check_stacks
from manager.monitoring.overview.core.gates import apply_gates
from manager.services.remove import remove_service
from manager.services.update import update_service
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.containers import VolumeOptions
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.monitoring.overview import StatusAdvice
from skep.process.times import DAY_NS
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.databases import release, rotate
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack

ROUTE = {"skep.http.host": "shop.example.com", "skep.http.port": "80"}
WEB = service("web", labels=ROUTE | {"skep.stop-delay": "1s"})


@pytest.fixture
def shop():
    cluster = Shop()
    yield cluster
    cluster.close()


def update(shop, name, **changes):
    stored = shop.get(name)
    spec = replace(stored.spec, **changes)
    response = shop.call(update_service(shop.env, stored.id, stored.meta.version_index, spec))
    shop.wait(60)
    return response.Warnings or []


def remove_labels(shop, name, prefix="skep."):
    labels = shop.get(name).spec.Labels
    return update(shop, name, Labels={k: v for k, v in labels.items() if not k.startswith(prefix)})


def list_findings(shop, later_ns=0):
    return [*check_stacks(shop.view, shop.env.store.now_ns() + later_ns)]


def test_update_warns_once_of_the_deployed_labels_that_it_removes(shop):
    shop.deploy(stack(WEB))

    assert remove_labels(shop, "web") == [
        "service shop_web loses skep.http.host, skep.http.port, skep.stop-delay: if that is not "
        "intended, run `skep deploy` (`docker stack deploy` ignores `x-skep`)"
    ]
    assert update(shop, "web", Mode=replicas(3)) == []


def test_update_names_guards_and_other_labels_in_one_warning(shop):
    shop.deploy(stack(service("web", labels=ROUTE | {"skep.http.allowed-addresses": "10.0.0.0/8"})))

    [warning] = remove_labels(shop, "web")

    assert warning.startswith(
        "service shop_web loses skep.http.allowed-addresses, skep.http.host, skep.http.port, and "
        "admits the clients that skep.http.allowed-addresses kept out: "
    )


@pytest.mark.parametrize(
    ("key", "value"), [("skep.http.rate-limit", "10/s"), ("skep.http.strip-prefix", "true")]
)
def test_status_reports_any_lost_label_whose_feature_ends(shop, key, value):
    shop.deploy(stack(service("web", labels=ROUTE | {key: value})))
    remove_labels(shop, "web", key)

    [finding] = list_findings(shop)
    assert key in finding.Message


def test_status_warns_of_lost_labels_for_a_day_or_until_the_next_deploy(shop):
    spec = stack(service("web", labels=ROUTE | {"skep.http.rate-limit": "10/s"}))
    shop.deploy(spec)
    remove_labels(shop, "web", "skep.http.rate-limit")
    remove_labels(shop, "web", "skep.http.rate-limit")

    [finding] = list_findings(shop)
    assert (finding.Level, finding.Reason, finding.Name) == ("warning", "labels-lost", "shop_web")
    assert isinstance(apply_gates(finding, CompatibilityLevel.V0_5), StatusAdvice)
    assert list_findings(shop, DAY_NS) == []
    assert shop.deploy(spec) is DeployState.DEPLOYED
    assert list_findings(shop) == []


def test_lost_host_name_is_an_error_until_the_next_deploy(shop):
    shop.deploy(stack(WEB))
    remove_labels(shop, "web")

    [finding] = list_findings(shop, DAY_NS)
    assert (finding.Level, finding.Reason, finding.Name) == ("error", "endpoints-lost", "shop")
    assert finding.Message.startswith("it no longer serves shop.example.com: ")
    assert isinstance(apply_gates(finding, CompatibilityLevel.V0_5), StatusAdvice)
    assert shop.deploy(stack(WEB)) is DeployState.DEPLOYED
    assert list_findings(shop) == []


@pytest.mark.parametrize("is_service_removed", [False, True])
def test_lost_published_port_is_an_error(shop, is_service_removed):
    port = PortConfig(TargetPort=80, PublishedPort=8080)
    shop.deploy(stack(service("web", port=port), service("worker")))
    if is_service_removed:
        shop.call(remove_service(shop.env, shop.get("web").id))
    else:
        update(shop, "web", EndpointSpec=EndpointSpec())

    [finding] = list_findings(shop)
    assert finding.Level == "error"
    assert finding.Message.startswith("it no longer serves port 8080/tcp: ")


def test_host_name_that_has_moved_to_another_service_is_not_lost(shop):
    shop.deploy(stack(WEB, service("next")))
    remove_labels(shop, "web")
    update(shop, "next", Labels=shop.get("next").spec.Labels | ROUTE)

    assert list_findings(shop, DAY_NS) == []


@pytest.mark.parametrize(
    ("level", "is_unchanged"), [(CompatibilityLevel.V0_6, False), (CompatibilityLevel.V0_5, True)]
)
def test_deploy_without_changes_confirms_a_lost_host_name(shop, level, is_unchanged):
    shop.set_level(level)
    shop.deploy(stack(WEB))
    remove_labels(shop, "web", "skep.http.")
    spec = stack(service("web", labels={"skep.stop-delay": "1s"}))

    response = shop.start(spec)

    assert (response.Changes, response.IsUnchanged) == ([], is_unchanged)
    assert shop.settle() is DeployState.DEPLOYED
    assert bool(list_findings(shop)) is is_unchanged
    assert shop.start(spec).IsUnchanged


def test_failed_deploy_does_not_confirm_a_lost_host_name(shop):
    shop.deploy(stack(WEB))
    shop.update("web", service("web", "v2"))
    shop.wait(60)

    assert shop.deploy(stack(service("web", BROKEN, labels=ROUTE))) is DeployState.ROLLED_BACK

    assert [finding.Reason for finding in list_findings(shop, DAY_NS)] == ["endpoints-lost"]


def test_status_reports_a_volumes_lost_backup_schedule(shop):
    def with_schedule(labels):
        return app("web", volume("files", "/files", VolumeOptions=VolumeOptions(Labels=labels)))

    shop.deploy(stack(with_schedule({"skep.backup.schedule": "off"})))
    update(shop, "web", TaskTemplate=with_schedule({}).TaskTemplate)

    [finding] = list_findings(shop)
    assert "skep.backup.schedule" in finding.Message


def test_status_ignores_scaling_tuning_and_a_deploy_that_removes_labels(shop):
    shop.deploy(stack(WEB))
    update(shop, "web", Mode=replicas(3))
    remove_labels(shop, "web", "skep.stop-delay")
    assert list_findings(shop) == []

    spec = stack(service("web"))
    assert shop.deploy(spec, Accept=shop.list_stops(spec)) is DeployState.DEPLOYED
    assert list_findings(shop) == []


def without_client(key, kind="postgres"):
    spec = release(key, kind)
    return replace(spec, Services=[spec.Services[0], with_container(spec.Services[1], Secrets=[])])


@pytest.mark.parametrize(
    ("defaults", "stop_count"), [(StackDefaults.V0_6, 0), (StackDefaults.V0_5, 1)]
)
def test_lost_recipe_returns_with_the_password_that_it_had_set(shop, defaults, stop_count):
    shop.deploy(without_client(b"old"), Defaults=defaults)
    rotate(shop, b"new")
    shop.wait(60)
    remove_labels(shop, "db")

    assert len(shop.list_stops(without_client(b"new"))) == stop_count


def test_lost_recipe_stops_at_a_password_that_it_had_not_set(shop):
    shop.set_level(CompatibilityLevel.V0_5)  # a newer level refuses the rotation
    shop.deploy(without_client(b"old"))
    remove_labels(shop, "db")
    rotate(shop, b"new")
    shop.wait(60)
    shop.set_level(CompatibilityLevel.V0_6)

    assert len(shop.list_stops(without_client(b"new"), Defaults=StackDefaults.V0_6)) == 1


def test_recipe_that_a_deploy_has_removed_stops_at_its_return(shop):
    shop.deploy(without_client(b"old"))
    spec = without_client(b"old", kind="")
    assert shop.deploy(spec, Accept=shop.list_stops(spec)) is DeployState.DEPLOYED

    assert len(shop.list_stops(without_client(b"old"))) == 1


def test_status_reports_a_removed_service_only_while_another_depends_on_it(shop):
    spec = stack(service("db"), service("cache"), service("web", labels={"skep.depends_on": "db"}))
    shop.deploy(spec)
    for name in ("db", "cache"):
        shop.call(remove_service(shop.env, shop.get(name).id))
    shop.wait(30)

    [finding] = list_findings(shop)
    assert (finding.Reason, finding.Name) == ("dependency-removed", "shop_web")
    assert finding.Message.startswith("it depends on shop_db, which was removed outside a deploy")
    assert isinstance(apply_gates(finding, CompatibilityLevel.V0_5), StatusAdvice)
    assert shop.deploy(spec) is DeployState.DEPLOYED
    assert list_findings(shop) == []
