"""Validation of services with the label `skep.stateful`."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.orchestrator.claims.core.labels import is_stateful
from manager.services.core.services import check_service_spec
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.containers import Mount
from skep.api.types.services import UpdateConfig
from tests.stateful.specs import KINDS, with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas

DATABASE = KINDS["stateful"]


def with_volume(name, *, count=1, **fields):
    mount = Mount(Type="volume", Source=name, Target="/data", **fields)
    return replace(with_container(DATABASE, Mounts=[mount]), Mode=replicas(count))


def with_labels(spec, labels):
    return replace(spec, Labels={**spec.Labels, **labels})


@pytest.mark.parametrize(
    "spec",
    [DATABASE, with_volume("data"), with_volume("{{.Service.Name}}-{{.Task.Slot}}", count=3)],
)
def test_service_with_a_volume_for_each_slot_is_accepted(spec) -> None:
    assert check_service_spec(spec) == []


@pytest.mark.parametrize(
    ("value", "expected"),
    [("true", True), ("True", True), ('"yes"', True), (" 1 ", True), ("off", False)],
)
def test_label_takes_the_usual_spellings_of_booleans(value, expected) -> None:
    spec = with_labels(DATABASE, {"skep.stateful": value})

    assert (check_service_spec(spec), is_stateful(spec)) == ([], expected)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (with_labels(DATABASE, {"skep.stateful": "sure"}), "true or false"),
        (with_labels(DATABASE, {"skep.stateful": ""}), "true or false"),
        (replace(DATABASE, Mode=GLOBAL), "only a replicated service"),
        (with_labels(DATABASE, {"skep.rollout.strategy": "canary"}), "canary rollout would run"),
        (replace(DATABASE, UpdateConfig=UpdateConfig(Order="start-first")), "update order"),
        (replace(DATABASE, RollbackConfig=UpdateConfig(Order="start-first")), "rollback order"),
        (with_container(DATABASE, Mounts=[]), "no named, writable volume"),
        (with_volume(""), "no named, writable volume"),
        (with_volume("data", ReadOnly=True), "no named, writable volume"),
        (with_volume("data-{{.Task.ID}}"), "must not change"),
        (with_volume("data-{{.Node.Hostname}}"), "must not change"),
        (with_volume("data", count=2), "such as data-{{.Task.Slot}}"),
    ],
)
def test_service_that_could_lose_or_share_its_data_is_refused(spec, message) -> None:
    with pytest.raises(InvalidSpec) as refusal:
        check_service_spec(spec)

    assert message in refusal.value.message
