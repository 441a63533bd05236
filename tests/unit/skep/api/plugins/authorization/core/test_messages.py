"""The table of bodies agrees with the routes."""

from __future__ import annotations

from skep.api.access.table import DOCKER_OPERATIONS, find_operation
from skep.api.http.bodies import find_json_body
from skep.api.plugins.authorization.core.messages import (
    BODY_TYPES,
    WITHHELD_REQUESTS,
    prepare_request_body,
)
from tests.api.test_operations import ROUTERS


def test_plugins_get_each_of_dockers_bodies_by_the_type_of_its_route() -> None:
    routes = [
        route for router in (*ROUTERS["daemon"], *ROUTERS["manager"]) for route in router.routes
    ]
    body_types = {
        find_operation(method, route.path)[0].name: body[0]
        for route in routes
        if (body := find_json_body(route.endpoint))
        for method in route.methods
    }
    required = {row.name for row in DOCKER_OPERATIONS} - WITHHELD_REQUESTS | BODY_TYPES.keys()

    assert {name: body_types[name] for name in required & body_types.keys()} == BODY_TYPES


def test_plugins_do_not_get_the_values_to_seal() -> None:
    operation, _ = find_operation("POST", "/stacks/shop/seal")

    body = prepare_request_body(operation, b'{"name": "shop_key", "values": {"A": "eA=="}}')

    assert body == b'{"Name":"shop_key"}'
