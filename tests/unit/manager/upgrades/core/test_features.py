"""The table of features that need newer managers."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from msgspec.structs import replace

import manager
from manager.upgrades.core.features import (
    FEATURES,
    ROUTE_FEATURES,
    Feature,
    FeatureUnavailable,
    WriteRequest,
    find_missing_feature,
    get_schema,
)
from skep.api.access.operation import Server
from skep.api.access.table import OPERATIONS
from skep.api.formats import CLUSTER_SCHEMA
from skep.api.labels.check import SCOPE_BY_SPEC_TYPE
from skep.api.labels.registry import LABELS
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec

CANARY = ServiceSpec(Name="web", Labels={"skep.rollout.strategy": "canary"})
ROTATING = SecretSpec(Name="key", Labels={"skep.rotate": "auto"}, Data=b"old")
UPDATE = "/services/web/update"

FIRST_ROUTES = re.compile(
    r"/(services|secrets|configs|networks|nodes)/(create|prune|x|x/update)"
    r"|/swarm/(update|leave|unlock)|/cluster/backup"
)


@pytest.mark.parametrize(
    ("write", "expected"),
    [
        (WriteRequest("/services/create", CANARY), "rollouts"),
        (WriteRequest(UPDATE, CANARY, ServiceSpec()), "rollouts"),
        (
            WriteRequest(UPDATE, replace(CANARY, TaskTemplate=TaskSpec(ForceUpdate=1)), CANARY),
            "rollouts",
        ),
        (
            WriteRequest(UPDATE, replace(CANARY, Labels={**CANARY.Labels, "team": "a"}), CANARY),
            None,
        ),
        (WriteRequest(UPDATE, ServiceSpec(), CANARY), None),
        (WriteRequest("/services/create", ServiceSpec(Labels={"skep.rollouts": "x"})), None),
        (WriteRequest("/services/web/rollout/promote"), "rollouts"),
        (WriteRequest("/secrets/key/update", replace(ROTATING, Data=b""), ROTATING), None),
        (
            WriteRequest("/secrets/key/update", replace(ROTATING, Data=b"new"), ROTATING),
            "new versions of secrets and configs",
        ),
        (WriteRequest("/secrets/create", SecretSpec(Labels=CANARY.Labels)), None),
    ],
)
def test_first_schema_lacks_features_that_a_request_uses(write, expected):
    feature = find_missing_feature(write, 1)

    assert (feature and feature.name) == expected
    assert find_missing_feature(write, CLUSTER_SCHEMA) is None


def test_feature_is_detected_by_its_is_used_predicate():
    forced = Feature(name="forced", schema=2, is_used=lambda s: s.TaskTemplate.ForceUpdate > 0)
    spec = ServiceSpec(TaskTemplate=TaskSpec(ForceUpdate=1))

    assert find_missing_feature(WriteRequest("/services/create", spec), 1, [forced]) == forced
    assert (
        find_missing_feature(WriteRequest("/services/create", ServiceSpec()), 1, [forced]) is None
    )


def test_manual_has_a_row_for_each_feature() -> None:
    page = (Path(manager.__file__).parents[1] / "docs/reference/formats.md").read_text()
    rows = re.findall(r"^\| ([^|]+) \| [^|]+ \| (\d+) \| [\d.]+ \|$", page, re.MULTILINE)

    features = (*FEATURES, *ROUTE_FEATURES.values())
    assert sorted(rows) == sorted((feature.name, str(feature.schema)) for feature in features)


def test_every_write_route_after_the_first_release_says_since_when():
    managers = Server.LEADER | Server.MANAGER | Server.MANAGER_LOCAL
    writes = [row for row in OPERATIONS if row.server & managers and row.method != "GET"]
    added = [row for row in writes if not FIRST_ROUTES.fullmatch(fill_parameters(row.path))]

    assert [row.name for row in added if row.since is None] == []


@pytest.mark.parametrize("row", [row for row in OPERATIONS if row.since], ids=lambda row: row.name)
def test_route_needs_the_managers_of_its_release(row):
    write = WriteRequest(fill_parameters(row.path), method=row.method)
    schema = ROUTE_FEATURES[row.since].schema

    assert find_missing_feature(write, schema - 1).name == row.since.feature
    assert find_missing_feature(write, schema) is None


def fill_parameters(path: str) -> str:
    return re.sub(r"\{.*?\}", "x", path)


@pytest.mark.parametrize("label", [row for row in LABELS.values() if not row.is_internal], ids=str)
def test_label_needs_the_managers_of_its_release(label):
    schema = get_schema(label)
    for spec_type in (t for t, scope in SCOPE_BY_SPEC_TYPE.items() if scope in label.scopes):
        write = WriteRequest("", spec_type(Labels={label.name: "x"}))

        assert find_missing_feature(write, schema - 1) is not None
        assert find_missing_feature(write, schema) is None


def test_newer_spelling_needs_managers_that_convert_it():
    spec = ServiceSpec(Labels={"skep.rebalance": "true"})
    forced = replace(spec, TaskTemplate=TaskSpec(ForceUpdate=1))

    feature = find_missing_feature(WriteRequest("/services/create", spec), 3)

    assert FeatureUnavailable(feature).message.startswith(
        "newer spellings of switches and durations (label skep.rebalance) need a newer version of "
        "Skep on all managers: write skep.rebalance=auto, or upgrade the managers"
    )
    assert find_missing_feature(WriteRequest(UPDATE, forced, spec), 3) is None


def test_stored_label_is_refused_only_if_it_changes():
    def build(image, early="auto", use="cache"):
        mount = Mount(Target="/data", VolumeOptions=VolumeOptions(Labels={"skep.volume": use}))
        template = TaskSpec(ContainerSpec=ContainerSpec(Image=image, Mounts=[mount]))
        return ServiceSpec(Labels={"skep.dns.early": early}, TaskTemplate=template)

    specs = [build("v2"), build("v1", early="off"), build("v1", use="shared")]

    features = [find_missing_feature(WriteRequest(UPDATE, spec, build("v1")), 3) for spec in specs]

    assert [f and f.label for f in features] == [None, "skep.dns.early", "skep.volume"]
