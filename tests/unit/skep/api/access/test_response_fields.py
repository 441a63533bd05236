"""Every field of a response has a class of visibility, and a field without one is hidden."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterable, Iterator

from msgspec import Struct
from msgspec.structs import fields

from skep.api import types as api_types
from skep.api.access.field_classes import find_field_class, has_text, iter_leaf_types
from skep.api.access.redaction import HIDDEN
from skep.api.access.redactor import hide_values
from skep.api.access.response_fields import FIELD_CLASSES, OBJECT_KINDS
from skep.api.access.table import OPERATIONS
from skep.api.types.containers import ContainerTopResponse, Health, HealthcheckResult
from skep.api.types.tasks import TaskStatus

MODULES_WITHOUT_RESPONSES = {
    "assignments",
    "cluster_images",
    "connections",
    "gateway",
    "http_options",
    "node_health",
    "node_volumes",
    "overlay",
    "stack_builds",  # except its plans, which FIELD_CLASSES lists
    "usage",
    "volume_steps",
    "wireguard",
    "wireguard_sync",
}
"""The messages between Skep's processes."""
MODULES_FOR_ADMINISTRATORS = {"cluster_backups", "diagnostics", "identity", "plugins"}
TYPES_OUTSIDE_RESPONSES = {
    *("AssignedVolume", "VolumeReport", "User", "Credential", "ProviderMetadata"),  # internal
    *("AuthConfig", "ContentVersion", "GroupChange", "LoadManifestItem"),  # parts of requests
    *("NetworkingConfig", "StackSpec", "TokenSpec", "UserSpec", "_UpdateConfig"),
    *("SealedLine", "SealedSecret"),  # of requests to deploy and reseal
    *("KeptLogSelector", "LogOptions"),  # of managers' requests to nodes
    *("TaskTraffic", "TrafficReport"),  # of heartbeats
    *("ApiPortOrder", "ApiPortReport", "SignedCertificate"),  # between nodes and the leader
    *("LoginProvider", "LoginResponse"),  # of public operations
    *("UnlockKeyResponse", "UserStatus"),  # for administrators
}


def is_struct(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, Struct)


def iter_response_types() -> Iterator[type[Struct]]:
    for module in pkgutil.walk_packages(api_types.__path__, f"{api_types.__name__}."):
        path = module.name
        if path.rpartition(".")[2] not in MODULES_WITHOUT_RESPONSES | MODULES_FOR_ADMINISTRATORS:
            for name, value in vars(importlib.import_module(path)).items():
                is_excepted = name.endswith("Request") or name in TYPES_OUTSIDE_RESPONSES
                if is_struct(value) and value.__module__ == path and not is_excepted:
                    yield value
    for path, types in FIELD_CLASSES.items():
        yield from (getattr(importlib.import_module(path), name) for name in types)


def list_unclassified(roots: Iterable[type[Struct]]) -> list[str]:
    """Return the fields without a class, in some types and in all that they contain."""
    pending, seen, missing = list(roots), set(), []
    while pending:
        if (struct_type := pending.pop()) not in seen:
            seen.add(struct_type)
            for field in fields(struct_type):
                pending += filter(is_struct, iter_leaf_types(field.type))
                if has_text(field.type) and find_field_class(struct_type, field.name) is None:
                    missing.append(f"{struct_type.__module__}.{struct_type.__name__}.{field.name}")
    return sorted(missing)


class NewStatus(TaskStatus, frozen=True):
    """A type with fields that the table does not know."""

    Output: str = ""
    Lines: list[str] | None = None
    Values: dict[str, int] | None = None
    Count: int = 0


def test_every_field_of_a_response_has_a_class() -> None:
    assert list_unclassified(iter_response_types()) == [], "see skep/api/access/response_fields.py"


def test_new_field_is_reported_and_hidden() -> None:
    status = NewStatus(Message="started", Output="a", Lines=["b"], Values={"c": 1}, Count=2)

    names = [name.rpartition(".")[2] for name in list_unclassified([NewStatus])]

    assert names == ["Lines", "Output", "Values"]
    assert hide_values(status) == NewStatus(
        Message="started", Output=HIDDEN, Lines=[HIDDEN], Values={}, Count=2
    )


def test_tables_name_only_existing_fields_and_operations() -> None:
    for path, types in FIELD_CLASSES.items():
        for name, classes in types.items():
            struct_type = getattr(importlib.import_module(path), name)
            assert set(classes) <= set(struct_type.__struct_fields__), name
    for qualified_name, kind in OBJECT_KINDS.items():
        path, _, name = qualified_name.rpartition(".")
        assert kind.ref_field in (
            "",
            *getattr(importlib.import_module(path), name).__struct_fields__,
        )
        assert kind.operation in ("", *(row.name for row in OPERATIONS))


def test_output_of_programs_is_hidden() -> None:
    top = ContainerTopResponse(Titles=["PID", "CMD"], Processes=[["7", "db --password x"]])
    result = HealthcheckResult(Start="1", End="2", ExitCode=1, Output="x")
    health = Health(Status="unhealthy", FailingStreak=1, Log=[result])

    assert hide_values(top).Processes == [["7", HIDDEN]]
    assert [(entry.ExitCode, entry.Output) for entry in hide_values(health).Log] == [(1, HIDDEN)]


def test_message_keeps_all_but_its_credentials() -> None:
    status = TaskStatus(Err='Post "https://me:pw@logs.test/push?access_token=t&a=1": refused')

    assert hide_values(status).Err == (
        f'Post "https://{HIDDEN}@logs.test/push?access_token={HIDDEN}&a=1": refused'
    )
