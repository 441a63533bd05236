"""A service refers only to the objects of its scope, and to those that the scope lists."""

import pytest

from manager.dispatcher.core.network_members import build_network_member, build_overlay_service
from manager.services.remove import remove_service
from tests.unit.manager.access.admission.harness import (
    CANARY,
    IN_SHOP,
    config,
    container,
    labels,
    mount,
    network,
    refused,
    secret,
)

JOB = {"Mode": {"ReplicatedJob": {}}}


@pytest.fixture(autouse=True)
def objects(teams):
    for user, name in (("alice", "cart_x"), ("bob", "blog_x"), ("root", "private")):
        teams.add_secret(user, name)
        teams.add_config(user, name)
        teams.add_network(user, name)
        teams.create(user, name, JOB)
    teams.add_secret("root", "shared")
    teams.add_network("root", "proxy")


def list_references(name):
    return [
        secret(name),
        config(name),
        network(name),
        labels({"skep.depends_on": name}),
        labels({**CANARY, "skep.rollout.smoke": name}),
        labels({"skep.rollout.notify": "http://receiver", "skep.rollout.notify.secret": name}),
    ]


def test_objects_of_the_scope_and_listed_objects_are_usable(teams):
    service = teams.create(
        "erin", "shop_web", *list_references("cart_x"), secret("shared"), network("proxy")
    )
    assert service.owner == "shop"


@pytest.mark.parametrize("name", ["blog_x", "private"])
def test_other_objects_are_refused_at_create_and_update(teams, name):
    teams.create("erin", "shop_web")
    certificate = labels(
        {"skep.http.port": "80", "skep.http.host": "a.shop.test", "skep.http.certificate": name}
    )
    by_id = network(teams.view.networks.find(name=name).id[:8])
    for change in (*list_references(name), certificate, by_id):
        with refused(f"lacks the right 'use \\w+' on {name}"):
            teams.create("erin", "shop_new", change)
        with refused(f"lacks the right 'use \\w+' on {name}"):
            teams.change("erin", "shop_web", change)


@pytest.mark.parametrize("label", ["basic-auth-secret", "maintenance.page"])
def test_gateway_options_cannot_name_the_objects_of_another_scope(teams, label):
    with refused("lacks the right 'use \\w+' on blog_x"):
        teams.create(
            "erin", "shop_web", labels({"skep.http.port": "80", f"skep.http.{label}": "blog_x"})
        )


def test_redirecting_name_must_be_allowed_by_the_scope(teams):
    route = {"skep.http.port": "80", "skep.http.host": "a.shop.test"}
    with refused("do not allow the host bank.test"):
        teams.create("alice", "shop_web", labels({**route, "skep.http.redirect-host": "bank.test"}))


def test_secret_that_an_administrator_attached_blocks_a_change(teams):
    teams.create("root", "shop_web", IN_SHOP, secret("private"))
    with refused("'use secret' on private"):
        teams.change("alice", "shop_web", container(Args=["cat", "/run/secrets/private"]))


@pytest.mark.parametrize(
    "source",
    [
        "blog_data",
        "archive",
        "{{.Node.ID}}",
        'shop_{{"admin_db"}}',
        'bl{{"og"}}',
        'bl {{- "og"}}',
        "blog-{{.Task.Slot}}",
        'arch{{"ive"}}',
    ],
)
def test_volume_name_of_another_scope_is_refused(teams, source):
    with refused("name|lists"):
        teams.create("alice", "shop_web", mount("volume", source))


@pytest.mark.parametrize(
    "source",
    [
        "data",
        "uploads",
        "cart_data",
        "db-{{.Task.Slot}}",
        "{{.Service.Name}}-{{.Node.Hostname}}",
        "{{.Task.Name}}",
    ],
)
def test_other_volume_names_are_left_to_the_node(teams, source):
    assert teams.create("alice", "shop_web", mount("volume", source)).owner == "shop"


@pytest.mark.parametrize(
    "name", ["db", "blog_db", "shop_admin", "shop.example.com", 'shop-{{"a.com"}}']
)
def test_name_on_a_shared_network_must_be_reserved_for_the_scope(teams, name):
    for change in (
        network("proxy", name),
        {
            "TaskTemplate": network("proxy")["TaskTemplate"]
            | container(Hostname=name)["TaskTemplate"]
        },
    ):
        with refused("could hide another scope's service or a domain on the shared network proxy"):
            teams.create("alice", "shop_web", change)
    teams.create("alice", "shop_web", network("cart_x", name), container(Hostname=name))


def test_service_name_on_a_shared_network_must_be_reserved_too(teams):
    with refused("the name db of service db"):
        teams.create("alice", "db", network("proxy"))


def test_short_name_resolves_only_on_the_scopes_own_networks(teams):
    stateful = (labels({"skep.stateful": "true"}), mount("volume", "shop_data"))
    service = teams.create(
        "alice", "shop_db", network("proxy", "db", "shop_sql"), network("cart_x", "db"), *stateful
    )
    teams.wait(5)
    view = teams.view
    (task,) = view.tasks.by(service=service.id)
    shared, own = (view.networks.find(name=name) for name in ("proxy", "cart_x"))
    assert build_overlay_service(view, shared, service.id, []).names == ("shop_db", "shop_sql")
    assert build_overlay_service(view, own, service.id, []).names == ("shop_db", "db")
    assert "db-1" not in build_network_member(view, shared.id, task.id).names
    assert "db-1" in build_network_member(view, own.id, task.id).names


def test_rollout_does_not_start_a_job_that_its_name_has_come_to_mean(teams):
    teams.create("alice", "shop_blog_x", IN_SHOP, JOB)
    teams.create("alice", "shop_web", IN_SHOP, labels({**CANARY, "skep.rollout.smoke": "blog_x"}))
    teams.wait(5)
    teams.call(remove_service(teams.env_of("alice"), "shop_blog_x"))
    with refused("'use service' on blog_x"):
        teams.change("alice", "shop_web", container(Image="v2"))
    teams.change("alice", "shop_web", {"TaskTemplate": {"ForceUpdate": 1}})
    teams.wait(60)
    assert "there is no job blog_x" in teams.view.rollouts.get(teams.find("shop_web").id).reason
    assert teams.find("blog_x").job.iteration == 0
