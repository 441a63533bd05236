"""The table of bodies agrees with the routes."""

from __future__ import annotations

from skep.api.access.operation import AccessLevel
from skep.api.access.table import OPERATIONS, find_operation
from skep.api.http.bodies import find_json_body
from skep.api.plugins.authorization.core.messages import (
    BODY_TYPES,
    WITHHELD_REQUESTS,
    prepare_request_body,
)
from tests.api.routers import ROUTERS

# Plugins get these bodies as the client wrote them, so none may have a credential.
RAW_BODIES = {
    "AccessPolicyApply", "ClusterRepositoryBackup", "ClusterVolumePrune", "ClusterVolumeRemove",
    "CompatibilityUpdate", "ConfigPlan", "ConfigRollback", "ConfigRotate", "GrantCreate",
    "GrantDelete", "NodeCompatibilityUpdate", "NodeDrain", "NodeRecover", "OneOffCreate",
    "RepositoryCheck", "RepositoryReset", "SecretRevoke", "SecretRollback", "StackBuildPlan",
    "StackRollback", "StackRollbackPlan", "TokenCreate", "TrustPolicyApply", "UserCreate",
    "UserUpdate", "VolumeBackup", "VolumeMove", "VolumeRestore", "VolumeSnapshotForget",
    "VolumeSnapshotHandOver", "VolumeTrial",
}  # fmt: skip


def test_each_body_is_withheld_or_has_the_type_of_its_route_or_has_no_credential() -> None:
    routes = [
        route for router in (*ROUTERS["daemon"], *ROUTERS["manager"]) for route in router.routes
    ]
    body_types = {
        find_operation(method, route.path)[0].name: body[0]
        for route in routes
        if (body := find_json_body(route.endpoint))
        for method in route.methods
    }
    names = {row.name for row in OPERATIONS if row.level is not AccessLevel.PUBLIC}
    required = names - WITHHELD_REQUESTS - RAW_BODIES | BODY_TYPES.keys()

    assert {name: body_types[name] for name in required & body_types.keys()} == BODY_TYPES


def test_plugins_do_not_get_the_values_to_seal() -> None:
    operation, _ = find_operation("POST", "/stacks/shop/seal")

    body = prepare_request_body(operation, b'{"name": "shop_key", "values": {"A": "eA=="}}')

    assert body == b'{"Name":"shop_key"}'
