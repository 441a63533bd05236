"""Warnings about the image that a spec pins."""

from dataclasses import replace as replace_env

import pytest
from msgspec.structs import replace

from manager.services.create import create_service
from manager.services.update import update_service
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.trust.admission import ImageChange
from manager.trust.policy import apply_policy
from skep.api.access.grants import GrantIndex
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.deploys.stack_builds import format_built_from
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.signatures.core.rules import UntrustedImage
from tests.stateful.invariants import live_tasks
from tests.support.trust_policies import policy as trust_policy
from tests.unit.manager.images.world import create, digest, on_node, pin, web
from tests.unit.manager.stacks.harness import service, stack


def list_warnings(cluster, spec):
    return cluster.call(create_service(cluster.env, spec)).Warnings or []


def describe_other(taken, node, number):
    return (
        f"web:1 resolves to {taken}, not to the image of that name that was built or loaded on "
        f"{node}: to run that one, name it web:1@{digest(number)}"
    )


def to_be_built(number, built_number=0):
    label = format_built_from("source", digest(built_number or number))
    return stack(service("web", pin(number), labels={"skep.built-from": label}))


def downgrade(cluster, node_id):
    cluster.keepers[node_id].task.cancel()
    cluster.agents[node_id].wire_version = 2
    cluster.agents[node_id].connect(cluster.leader)
    cluster.wait(1)


def test_ordinary_images_have_no_warning(cluster):
    cluster.build("w1", 1)
    cluster.build("w2", 1)

    assert list_warnings(cluster, web(1)) == []
    assert list_warnings(cluster, web(name="other", image=f"other:1@{digest(5)}")) == []


def test_image_of_the_registry_that_hides_a_local_one_is_named(cluster):
    cluster.build("w1", 1)
    warning = describe_other("the registry's image", "host-w1", 1)

    assert list_warnings(cluster, web(9)) == [warning]
    assert cluster.plan(stack(service("web", pin(9)))).Warnings == [f"service shop_web: {warning}"]


def test_scaling_repeats_no_warning(cluster):
    cluster.build("w1", 1)
    create(cluster, web(9))
    (stored,) = cluster.services

    update = update_service(cluster.env, "web", stored.meta.version_index, web(9, count=2))

    assert cluster.call(update).Warnings is None


def test_different_local_images_are_named(cluster):
    cluster.build("w1", 1)
    cluster.build("w2", 2)

    assert list_warnings(cluster, web(2)) == [describe_other("the image on host-w2", "host-w1", 1)]


def test_image_that_was_chosen_by_its_digest_has_no_warning(cluster):
    cluster.build("w1", 1)
    cluster.build("w2", 2)

    assert list_warnings(cluster, web(1)) == []


def test_plan_of_a_build_names_older_nodes_and_no_registry(cluster):
    downgrade(cluster, "w3")
    cluster.build("w1", 1)
    labels = {BUILT_FROM.name: format_built_from("0" * 32, digest(9))}

    (warning,) = cluster.plan(stack(service("web", pin(9), labels=labels))).Warnings

    assert "upgrade host-w3" in warning


def test_older_node_is_named_if_it_is_eligible_and_gets_no_task(cluster):
    downgrade(cluster, "w3")
    cluster.build("w1", 1)

    (warning,) = list_warnings(cluster, web(count=6))
    cluster.wait(5)

    assert "upgrade host-w3" in warning
    assert {task.node_id for task in live_tasks(cluster.view, cluster.services[0])} == {"w1", "w2"}
    assert list_warnings(cluster, on_node(web(name="pinned"), "w2")) == []


def test_plan_does_not_take_an_image_to_be_built_for_the_registrys(cluster):
    cluster.build("w1", 1)

    assert cluster.plan(to_be_built(9)).Warnings == []
    assert "the registry's image" in cluster.plan(to_be_built(9, built_number=8)).Warnings[0]


def test_plan_names_the_older_node_before_the_image_is_built(cluster):
    downgrade(cluster, "w3")

    (warning,) = cluster.plan(to_be_built(9)).Warnings

    assert "upgrade host-w3" in warning


def test_plan_says_that_an_older_node_pulls_from_the_registry(cluster):
    downgrade(cluster, "w3")
    spec = stack(service("web", pin(9)), service("api", pin(8)))

    assert cluster.plan(spec).Warnings == [
        "stack shop: a release before 0.4.0 runs on host-w3, and pulls images from their "
        "registries instead of other nodes"
    ]
    assert cluster.plan(stack(on_node(service("web", pin(9)), "w2"))).Warnings == []
    cluster.deploy(spec)
    assert cluster.plan(spec).Warnings == []


def test_trust_policy_names_the_rule_that_a_local_image_needs(cluster):
    cluster.build("w1", 1)
    cluster.call(apply_policy(cluster.env, trust_policy({"*": "refuse release"})))
    advice = "it is in no registry, so it has no signature: .* `allow-local` rule for web;"

    with pytest.raises(UntrustedImage, match=advice):
        create(cluster, web(1))
    assert "`allow-local` rule for web;" in cluster.plan(to_be_built(9)).Errors[0]
    assert "allow-local" not in cluster.plan(stack(service("web", pin(9)))).Errors[0]


def test_task_that_fits_only_on_an_older_node_is_placed_there(cluster):
    downgrade(cluster, "w3")
    cluster.build("w1", 1)

    create(cluster, on_node(web(), "w3"))

    assert [task.node_id for task in live_tasks(cluster.view, cluster.services[0])] == ["w3"]


@pytest.mark.parametrize(("stack_name", "count"), [("shop", 1), ("blog", 0), ("", 0)])
def test_scope_learns_only_of_its_own_images(cluster, stack_name, count):
    policy = AccessPolicy(Scopes=[AccessScope(Name="shop"), AccessScope(Name="blog")])
    settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=policy)
    cluster.call(cluster.leader.store.update(lambda tx: tx.access_settings.create(settings)))
    cluster.build("w1", 1, Namespace="shop", IsPrivate=True)
    cluster.build("w2", 2, Namespace="blog", IsPrivate=True)
    cluster.build("w3", 3, IsPrivate=True)
    rights = GrantIndex(policy).merge_grants("ann", [Grant(Role="deployer", Scope="shop")])
    env = replace_env(cluster.env, rights=rights)
    spec = replace(web(9), Labels={NAMESPACE_LABEL: stack_name})

    warnings = env.list_image_warnings(env, ImageChange(spec, ""))

    assert warnings == [describe_other("the registry's image", "host-w1", 1)] * count
