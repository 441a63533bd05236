"""The responses of all routes match the schemas of the Engine API's reference."""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path

import pytest
import yaml

from tests.api.swagger import SwaggerSpec
from tests.support.api_harness import DATA, WEB, ApiHarness

_DEFAULT_SWAGGER = Path(__file__).parents[5] / "shared" / "docker-api" / "swagger.yaml"
SWAGGER = Path(os.environ.get("SKEP_SWAGGER", _DEFAULT_SWAGGER))


@cache
def reference() -> SwaggerSpec:
    """Return the Engine API's reference, read once."""
    if not SWAGGER.exists():
        pytest.skip("needs the Engine API's swagger.yaml in $SKEP_SWAGGER")
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    return SwaggerSpec(yaml.load(SWAGGER.read_text(), loader))


@pytest.mark.parametrize(
    "path",
    [
        "/nodes", "/nodes/{id}", "/swarm", "/swarm/unlockkey", "/services", "/services/{id}",
        "/tasks", "/tasks/{id}", "/secrets", "/secrets/{id}", "/configs", "/configs/{id}",
    ],
)  # fmt: skip
async def test_responses_match_the_reference_schemas(api: ApiHarness, path: str) -> None:
    service = await api.create("services", WEB)
    ids = {
        "nodes": "m1",
        "services": service,
        "tasks": (await api.create_task(service, 1)).id,
        "secrets": await api.create("secrets", {"Name": "s", "Data": DATA}),
        "configs": await api.create("configs", {"Name": "c", "Data": DATA}),
    }

    body = await api.app.get(path.replace("{id}", ids.get(path.split("/")[1], "")))

    schema = reference().schema(path, "GET", 200)
    assert schema is not None
    assert list(reference().violations(body, schema)) == []
