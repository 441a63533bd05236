"""The OpenAPI document describes each of Skep's own operations."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest
from openapi_spec_validator import OpenAPIV31SpecValidator, validate

from agent.routes import openapi
from skep.api.access.control import ALLOW_ALL
from skep.api.access.operation import Operation
from skep.api.http.app import Api
from skep.api.http.openapi import describe
from skep.api.http.openapi_document import build_document
from skep.api.http.routing import Router
from tests.api.routers import DOCUMENTED, index_operations, shape
from tests.api.served import serve
from tests.releases.openapi import DOCUMENTED_RELEASES, list_breaks, read_document


async def fetch_daemon_document(path: Path) -> Any:
    app = Api(ALLOW_ALL)
    app.include_router(openapi.router)
    async with serve(app, path / "api.sock") as client:
        # A child process imports the whole daemon and manager. The route limits its time.
        reply = await client.request("GET", "/v1.47/openapi.json", timeout_s=90)
    assert reply.status == 200, reply.body
    return reply.json()


@pytest.fixture(scope="module")
def document(tmp_path_factory: pytest.TempPathFactory) -> Any:
    return asyncio.run(fetch_daemon_document(tmp_path_factory.mktemp("openapi")))


def test_document_is_valid(document: Any) -> None:
    validate(document, cls=OpenAPIV31SpecValidator)


@pytest.mark.parametrize("row", DOCUMENTED, ids=lambda row: row.name)
def test_operation_has_a_summary_and_schemas(document: Any, row: Operation) -> None:
    operation = index_operations(document).get(shape(row.route))

    assert operation is not None, "add `openapi_extra=describe(...)` to the route"
    assert operation["operationId"] == row.name
    assert operation["summary"].endswith("."), "the route needs a docstring"
    for message in (*operation["responses"].values(), operation.get("requestBody", {})):
        assert all(content["schema"] for content in message.get("content", {}).values())


def test_document_has_none_of_dockers_operations_but_the_paged_lists(document: Any) -> None:
    assert set(index_operations(document)) == {shape(row.route) for row in DOCUMENTED}


def test_schemas_come_from_the_structs(document: Any) -> None:
    rotate = document["paths"]["/secrets/{ref}/rotate"]["post"]
    request, response = (
        message["content"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
        for message in (rotate["requestBody"], rotate["responses"]["200"])
    )

    assert (request, response) == ("ContentVersion", "RotateResponse")
    assert "Data" in document["components"]["schemas"][request]["properties"]


def test_restores_of_a_cluster_and_of_a_volume_have_their_own_bodies(document: Any) -> None:
    def list_fields(path: str) -> set[str]:
        content = document["paths"][path]["post"]["requestBody"]["content"]
        name = content["application/json"]["schema"]["$ref"].rpartition("/")[2]
        return set(document["components"]["schemas"][name]["properties"])

    assert {"Path", "Key"} <= list_fields("/cluster/restore")
    assert "Volume" in list_fields("/cluster/volume-restores")


def test_two_types_of_one_name_are_refused() -> None:
    def list_routes(path: str, module: str) -> Any:
        def endpoint() -> None: ...

        router = Router()
        body = msgspec.defstruct("Body", [(module, str)], module=module)
        router.post(path, openapi_extra=describe(None, request=body))(endpoint)
        return router.routes

    own = list_routes("/cluster/restore", "first")
    forwarded = list_routes("/cluster/volume-restores", "second")

    with pytest.raises(ValueError, match=r"share a name: first\.Body, second\.Body"):
        build_document(own, forwarded)


@pytest.mark.parametrize("version", DOCUMENTED_RELEASES)
def test_clients_of_a_releases_document_keep_working(document: Any, version: str) -> None:
    released = read_document(version)
    if version == "0.4.0":
        # Its document gave this route the body of another. The route took the body of 0.3.0.
        schemas = released["components"]["schemas"]
        schemas["Corrected"] = read_document("0.3.0")["components"]["schemas"]["RestoreRequest"]
        body = released["paths"]["/cluster/restore"]["post"]["requestBody"]
        body["content"]["application/json"]["schema"] = {"$ref": "#/components/schemas/Corrected"}

    assert list_breaks(released, document) == []


async def test_failed_build_is_reported_and_tried_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    empty = '{"paths": {}, "components": {"schemas": {}}}'
    commands = [["false"], ["echo", empty]]
    monkeypatch.setattr(openapi, "build_command", lambda _: commands.pop(0))
    app = Api(ALLOW_ALL)
    app.include_router(openapi.router)

    async with serve(app, tmp_path / "api.sock") as client:
        statuses = [(await client.request("GET", "/openapi.json")).status for _ in range(3)]

    assert statuses == [500, 200, 200]
