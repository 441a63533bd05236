"""A request for a plan has the settings of the images that the client can read."""

import json
from pathlib import Path

import pytest

from skep.client.main import main
from tests.unit.skep.client.deploy.harness import PLAN, daemon

__all__ = ["daemon"]


def plan(daemon, services):
    Path("compose.yaml").write_text(f"services: {services}")
    daemon.responses["/stacks/shop/plan"] = PLAN
    assert main(["stack", "plan", "--resolve-image=never", "shop"]) == 0
    return json.loads(daemon.bodies[daemon.requests.index("POST /stacks/shop/plan")])["Images"]


def test_image_of_the_connected_node_is_sent_without_private_values(daemon):
    config = {"Healthcheck": {"Test": ["CMD", "true"]}, "Env": ["TOKEN=hush"]}
    daemon.responses["/images/web%3Alatest/json"] = {"Config": config, "Architecture": "amd64"}

    assert plan(daemon, "{a: {image: web}, b: {image: missing}}") == {
        "shop_a": {"Env": ["TOKEN=-"], "HealthCheck": True, "Architecture": "amd64"}
    }


@pytest.mark.parametrize(
    ("line", "settings"),
    [("HEALTHCHECK CMD true", {"HealthCheck": True}), ('CMD ["serve"]', {"Cmd": ["serve"]})],
)
def test_dockerfile_stands_in_for_an_image_that_is_not_built_yet(daemon, line, settings):
    Path("Dockerfile").write_text(f"FROM busybox\n{line}")
    daemon.responses["/stacks/shop/builds/plan"] = [{"Source": "s", "Platforms": []}]

    outline = {"IsPartial": True, "Base": "docker.io/library/busybox:latest"}
    assert plan(daemon, "{a: {build: .}}") == {"shop_a": settings | outline}
