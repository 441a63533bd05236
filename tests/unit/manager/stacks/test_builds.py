"""The platforms and the node of a deploy's builds, and the images that are current."""

import pytest
from msgspec.structs import replace

from manager.stacks.core.builds import plan_builds
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.deploys.stack_builds import (
    BuildConsumer,
    BuildPlanRequest,
    BuildQuery,
    format_built_from,
)
from skep.api.types.nodes import Platform
from skep.api.types.tasks import Placement
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.built import DIGEST, set_node
from tests.unit.manager.stacks.harness import service, stack


@pytest.fixture(autouse=True)
def _nodes(shop):
    for name in shop.agents:
        set_node(shop, name)


def plan(shop, inputs="1", *, name="shop_web", constraints=(), platforms=(), is_available=True):
    consumer = BuildConsumer(
        Name=name, Repository="docker.io/library/web", Constraints=[*constraints]
    )
    query = BuildQuery(Inputs=inputs, Services=[consumer], Platforms=[*platforms])
    request = BuildPlanRequest(Builds=[query], NodeID="w1")
    return plan_builds(shop.view, "shop", request, lambda *_: is_available)[0]


def deploy_built(shop, digest=DIGEST):
    web = service("web", labels={BUILT_FROM.name: format_built_from(plan(shop).Source, DIGEST)})
    placement = Placement(Platforms=[Platform("amd64", "linux")])
    web = replace(web, TaskTemplate=replace(web.TaskTemplate, Placement=placement))
    shop.start(stack(with_container(web, Image=f"web:latest@{digest}")))


def test_connected_node_builds_for_all_architectures(shop):
    set_node(shop, "w2", "aarch64")
    set_node(shop, "w3", "armv7l", "pause")

    build = plan(shop)

    assert (build.NodeID, build.Platforms) == ("w1", ["linux/amd64", "linux/arm/v7", "linux/arm64"])


@pytest.mark.parametrize(
    "limit", [{"constraints": ["node.id == w2"]}, {"platforms": ["linux/arm64", "linux/s390x"]}]
)
def test_node_of_the_needed_architecture_builds(shop, limit):
    set_node(shop, "w2", "aarch64")

    build = plan(shop, **limit)

    assert (build.NodeID, build.Platforms) == ("w2", ["linux/arm64"])


def test_drained_and_older_nodes_do_not_build(shop):
    set_node(shop, "w1", "aarch64", "drain")
    set_node(shop, "w2", version=2)
    assert (plan(shop).NodeID, plan(shop).Platforms) == ("w3", ["linux/amd64"])

    set_node(shop, "w3", version=2)
    assert plan(shop).Problem.startswith("no node can build")


def test_platform_that_no_node_has_is_a_problem(shop):
    assert "but its nodes are linux/amd64" in plan(shop, platforms=["linux/arm64"]).Problem


def test_image_is_current_until_the_inputs_change_or_an_architecture_is_added(shop):
    deploy_built(shop)

    assert plan(shop).Deployed["shop_web"].IsCurrent
    assert plan(shop, name="shop_new").Deployed["shop_new"].Digest == DIGEST
    assert not plan(shop, is_available=False).Deployed["shop_web"].IsAvailable
    assert not plan(shop, "2").Deployed["shop_web"].IsCurrent
    set_node(shop, "w2", "aarch64")
    assert not plan(shop).Deployed["shop_web"].IsCurrent


def test_new_root_key_is_told_apart_from_changed_inputs(shop):
    def rotate(tx):
        (cluster,) = tx.clusters
        tx.clusters.update(replace(cluster, root=replace(cluster.root, key="new")))

    deploy_built(shop)
    assert not plan(shop, "2").Deployed["shop_web"].HasOtherKey

    shop.call(shop.env.store.update(rotate))

    deployed = plan(shop).Deployed["shop_web"]
    assert (deployed.IsCurrent, deployed.HasOtherKey) == (False, True)


def test_label_does_not_vouch_for_an_image_that_was_set_by_hand(shop):
    deploy_built(shop, f"sha256:{'b' * 64}")

    assert plan(shop).Deployed == {}


def test_base_is_built_for_the_platforms_of_its_users_on_one_upgraded_node(shop):
    def query(node, *bases):
        consumer = BuildConsumer(Name=node, Repository=node, Constraints=[f"node.id == {node}"])
        return BuildQuery(Inputs="1", Services=[consumer], Bases=[*bases])

    queries = [BuildQuery(Inputs="1", Services=[]), query("w1", 0), query("w2", 1), query("w1")]
    request = BuildPlanRequest(Builds=queries, NodeID="w1")
    assert "release 0.5.0" in plan_builds(shop.view, "shop", request, lambda *_: True)[0].Problem
    set_node(shop, "w2", "aarch64", version=4)

    plans = plan_builds(shop.view, "shop", request, lambda *_: True)

    both = ["linux/amd64", "linux/arm64"]
    assert [plan.Platforms for plan in plans] == [both, both, both[1:], both[:1]]
    assert [plan.NodeID for plan in plans] == ["w2", "w2", "w2", "w1"]


def test_record_of_settings_is_equal_in_all_stacks_and_confirms_no_guess(shop):
    def record(name, digest):
        query = BuildQuery(Inputs=name, Services=[], Settings={"args.KEY": digest})
        return plan_builds(shop.view, name, BuildPlanRequest(Builds=[query]), all)[0].Settings

    assert record("shop", "guessed") == record("staging", "guessed") != record("shop", "other")
    assert "guessed" not in record("shop", "guessed")
