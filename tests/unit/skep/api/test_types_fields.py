"""The cluster's types have the fields of the Engine API's swagger.yaml, in the same spelling.

The tests look for that file at $SKEP_SWAGGER and beside the repository, and are skipped without it.
"""

from __future__ import annotations

import importlib
import os
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml
from msgspec.inspect import ListType, StructType, UnionType, type_info

from skep.api.types.tasks import TaskState

_DEFAULT_SWAGGER = Path(__file__).parents[5] / "shared" / "docker-api" / "swagger.yaml"
SWAGGER = Path(os.environ.get("SKEP_SWAGGER", _DEFAULT_SWAGGER))

TYPES = {
    "nodes": ["NodeSpec", "Node"],
    "swarm": ["SwarmSpec", "ClusterInfo", "Swarm", "SwarmInfo", "JoinTokens", "PeerNode"],
    "tasks": ["TaskSpec", "Task"],
    "services": ["ServiceSpec", "Service", "ServiceCreateResponse", "ServiceUpdateResponse"],
    "secrets": ["SecretSpec", "Secret"],
    "configs": ["ConfigSpec", "Config"],
    "cluster_volumes": ["ClusterVolumeSpec", "ClusterVolume"],
    "networks": ["Network", "NetworkStatus", "ServiceInfo", "PeerInfo"],
}

# Where swagger.yaml and Docker's responses differ, the responses win: clients are written in
# Go, whose field names these are. Go ignores case, so "HealthCheck" is "Healthcheck" to it.
SWAGGER_DEVIATIONS = (
    "Task.AssignedGenericResources",  # Docker sends it as GenericResources
    ".PluginSpec.PluginPrivilege",  # Docker sends it as privileges
    "NetworksAttachments[].Network",  # the cluster's form of a network, not the engine's
    ".AccessMode.Secrets",  # fields of the volume, which swagger.yaml nests too deeply
    ".AccessMode.AccessibilityRequirements",
    ".AccessMode.CapacityRange",
    ".AccessMode.Availability",
)


@pytest.fixture(scope="module")
def document() -> dict[str, Any]:
    if not SWAGGER.exists():
        pytest.skip("needs the Engine API's swagger.yaml in $SKEP_SWAGGER")
    with SWAGGER.open() as file:
        loaded: dict[str, Any] = yaml.load(file, Loader=yaml.CSafeLoader)
    return loaded


@pytest.mark.parametrize(
    ("module", "name"), [(module, name) for module, names in TYPES.items() for name in names]
)
def test_type_has_every_swagger_field(document: dict[str, Any], module: str, name: str) -> None:
    kind = getattr(importlib.import_module(f"skep.api.types.{module}"), name)

    missing = list(_missing_fields(document, document["definitions"][name], type_info(kind), name))

    assert missing == []


def _missing_fields(
    document: dict[str, Any], schema: dict[str, Any], kind: Any, parent_path: str
) -> list[str]:
    """Return the paths of the schema's properties that a type has no field for."""
    schema = _resolve(document, schema)
    if isinstance(kind, UnionType):
        structs = [part for part in kind.types if isinstance(part, StructType | ListType)]
        return _missing_fields(document, schema, structs[0], parent_path) if structs else []
    if isinstance(kind, ListType) and "items" in schema:
        return _missing_fields(document, schema["items"], kind.item_type, f"{parent_path}[]")
    if not isinstance(kind, StructType):
        return []
    missing: list[str] = []
    fields = {field.encode_name.lower(): field.type for field in kind.fields}
    for part in (schema, *schema.get("allOf", ())):
        for name, inner in _resolve(document, part).get("properties", {}).items():
            path = f"{parent_path}.{name}"
            if path.endswith(SWAGGER_DEVIATIONS):
                continue
            if name.lower() not in fields:
                missing.append(path)
            else:
                missing += _missing_fields(document, inner, fields[name.lower()], path)
    return missing


def _resolve(document: dict[str, Any], schema: dict[str, Any]) -> dict[str, Any]:
    while "$ref" in schema:
        schema = document["definitions"][schema["$ref"].rpartition("/")[2]]
    return schema


def test_task_states_match_swagger(document: dict[str, Any]) -> None:
    states = set(document["definitions"]["TaskState"]["enum"])

    assert {state.value for state in TaskState} == states - {"allocated"}


def test_schema_names_do_not_collide() -> None:
    """The OpenAPI document names each type, and some class names occur twice."""
    kinds = [
        getattr(importlib.import_module(f"skep.api.types.{module}"), name)
        for module, names in TYPES.items()
        for name in names
    ]

    schemas, _ = msgspec.json.schema_components(kinds, ref_template="#/x/{name}")

    assert len(kinds) == len(schemas)
