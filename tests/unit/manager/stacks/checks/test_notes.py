"""The managers show each of their guesses, unless the spec declares the answer."""

import re

import pytest

from skep.api.types.cluster_networks import PortConfig
from skep.api.types.containers import HealthConfig, Mount
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import UpdateConfig
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

PORT = PortConfig(TargetPort=80, PublishedPort=80)


def list_notes(shop, *services, **options):
    plan = shop.plan(stack(*services), **options)
    assert plan.Errors == []
    return sorted((note.Kind, note.Object.split()[1]) for note in plan.Notes)


def test_application_gets_the_same_notes_before_and_after_its_deploy(shop):
    services = (
        app("db", Mount(Type="bind", Source="/srv/pg", Target="/data"), image="postgres:18"),
        app("web", volume("media"), port=PORT, labels={"skep.depends_on": "db"}),
        app("worker", volume("media")),
    )
    expected = [
        ("address", "shop_web"),
        ("database", "shop_db"),
        ("folder", "/srv/pg"),
        ("health", "shop_web"),
        ("home", "shop_web"),
        ("home", "shop_worker"),
        ("worker", "shop_web"),
    ]
    assert list_notes(shop, *services) == expected
    assert list_notes(shop, *services, Defaults=StackDefaults.V0_3) == []

    shop.deploy(stack(*services), ShowsNotes=True)

    assert list_notes(shop, *services) == expected
    assert [note for note in shop.plan(stack(*services)).Notes if note.IsNew] == []


def test_port_of_the_gateway_gets_no_note_on_addresses(shop):
    notes = list_notes(shop, app("web", port=PORT, labels={"skep.http.port": "80"}))

    assert [kind for kind, _ in notes] == ["health", "update"]


@pytest.mark.parametrize(
    ("labels", "image", "starts"),
    [
        ({}, None, ["its image cannot be read yet"]),
        ({}, ImageSettings(IsPartial=True), ["its image cannot be read yet"]),
        ({}, ImageSettings(), ["without a health check"]),
        ({}, ImageSettings(HealthCheck=True, IsPartial=True), []),
        ({"skep.health": "/up"}, None, []),
    ],
)
def test_note_on_health_reads_the_image_or_says_that_it_cannot(shop, labels, image, starts):
    images = {"shop_web": image} if image else {}

    notes = shop.plan(stack(app("web", port=PORT, labels=labels)), Images=images).Notes

    assert [re.split("[,;]", n.Message)[0] for n in notes if n.Kind == "health"] == starts


def test_declarations_end_the_notes_of_a_server(shop):
    guessed = app("web", port=PORT)
    labels, update = {"skep.ingress.policy": "cluster"}, UpdateConfig(Order="start-first")
    declared = app("web", volume("tmp", use="cache"), port=PORT, labels=labels, update=update)
    declared = with_container(declared, Healthcheck=HealthConfig(Test=["CMD", "true"]))

    assert [kind for kind, _ in list_notes(shop, guessed)] == ["address", "health", "update"]
    assert list_notes(shop, declared) == []
