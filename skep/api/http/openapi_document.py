"""Build the OpenAPI document of Skep's own operations.

FastAPI generates the paths from the routes, and msgspec the schemas from the Structs.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from fastapi import APIRouter
from fastapi.openapi.utils import get_openapi
from msgspec import Struct
from starlette.responses import Response

from skep.api.access.operation import Operation
from skep.api.access.route_index import list_parameters
from skep.api.access.table import find_operation
from skep.api.http.bodies import find_json_body
from skep.api.http.openapi import DESCRIPTION_KEY, Document, RouteDescription
from skep.api.http.routing import Endpoint, RouteSpec
from skep.process.version import installed_version

_JSON = "application/json"
_REF_TEMPLATE = "#/components/schemas/{name}"
_DESCRIPTION = (
    "Skep's additions to the Docker Engine API. Like Docker's paths, each path may start with an "
    "API version, such as /v1.47."
)


class ErrorBody(Struct):
    """The body of a response with an error status."""

    message: str


@dataclass(frozen=True, slots=True)
class _DescribedRoute:
    operation: Operation
    spec: RouteSpec
    description: RouteDescription
    request: Any
    is_request_optional: bool

    @property
    def types(self) -> list[Any]:
        query_types = [kind for kind, _ in self.description.query.values()]
        return [self.request, self.description.response, *query_types]


def build_document(routes: Sequence[RouteSpec], forwarded: Sequence[RouteSpec] = ()) -> Document:
    """Build the document from all routes that have a description and an operation table entry.

    forwarded:  the routes of another process. They describe the operations that `routes` lack.
    Errors:     ValueError if two types have the same name.
    """
    described = list(_find_described_routes(routes))
    own = {route.operation.name for route in described}
    described += [x for x in _find_described_routes(forwarded) if x.operation.name not in own]
    types = [ErrorBody, *(kind for route in described for kind in route.types)]
    schemas, components = msgspec.json.schema_components(types, ref_template=_REF_TEMPLATE)
    # msgspec tells such types apart by their modules, which generated clients must not depend on.
    if ambiguous := sorted(name for name in components if "." in name):
        raise ValueError(f"types of the API share a name: {', '.join(ambiguous)}")
    schema_by_type = dict(zip(types, schemas, strict=True))
    router = APIRouter()
    for route in described:
        _add_route(router, route, schema_by_type)
    document = get_openapi(
        title="Skep", version=installed_version(), description=_DESCRIPTION, routes=router.routes
    )
    return {**document, "components": {"schemas": msgspec.to_builtins(components)}}


def _find_described_routes(routes: Sequence[RouteSpec]) -> Iterator[_DescribedRoute]:
    for route in routes:
        description = (route.openapi_extra or {}).get(DESCRIPTION_KEY)
        if description is None:
            continue
        body = find_json_body(route.endpoint) or (description.request, False)
        for method in route.methods:
            match = find_operation(method, route.path)
            if match is not None:
                yield _DescribedRoute(match[0], route, description, *body)


def _add_route(router: APIRouter, route: _DescribedRoute, schemas: dict[Any, Any]) -> None:
    operation, description, endpoint = route.operation, route.description, route.spec.endpoint
    extra: dict[str, Any] = {
        "x-skep-action": operation.action,
        "parameters": [
            {"name": name, "in": "query", "description": text, "schema": schemas[kind]}
            for name, (kind, text) in description.query.items()
        ],
    }
    if route.request is not None:
        extra["requestBody"] = {
            "required": not route.is_request_optional,
            **_describe_content(route.request, _JSON, schemas),
        }
    summary, _, details = (inspect.getdoc(endpoint) or "").partition("\n\n")
    summary = " ".join(summary.split())
    router.add_api_route(
        route.spec.path,
        _create_path_stub(route.spec),
        methods=[operation.method],
        operation_id=operation.name,
        tags=[operation.resource],
        summary=summary,
        description=details or summary,
        status_code=description.status,
        response_model=None,
        response_class=Response,
        responses={
            description.status: _describe_content(
                description.response, description.media_type, schemas
            ),
            "default": {"description": "Error", **_describe_content(ErrorBody, _JSON, schemas)},
        },
        openapi_extra=extra,
    )


def _create_path_stub(route: RouteSpec) -> Endpoint:
    """Return a function that takes only the route's path parameters, for FastAPI to describe."""

    def stub() -> None: ...

    parameters = inspect.signature(route.endpoint, eval_str=True).parameters
    signature = inspect.Signature([parameters[name] for name in list_parameters(route.path)])
    stub.__signature__ = signature  # type: ignore[attr-defined]  # `inspect` reads it
    return stub


def _describe_content(kind: Any, media_type: str, schemas: dict[Any, Any]) -> dict[str, Any]:
    if kind is None:
        return {}
    if kind is bytes:
        media_type = "application/octet-stream" if media_type == _JSON else media_type
        return {"content": {media_type: {"schema": {"contentMediaType": media_type}}}}
    return {"content": {media_type: {"schema": schemas[kind]}}}
