"""Validate, gate and redact plugin services."""

import msgspec
import pytest

from manager.access.admission.core.hidden_values import restore_values
from manager.services.core.services import check_service_spec
from manager.services.core.spec_diff import diff_specs
from manager.services.create import create_service
from manager.state.core.service_spec import normalize_spec
from manager.state.queries.image_registry import get_registry
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api.access.redactor import hide_values
from skep.api.errors import InvalidArgument
from skep.api.types.services import ServiceSpec
from tests.unit.manager.access.admission.harness import Teams, refused


def build_spec(plugin=None, task=None, **fields):
    plugin_spec = {"remote": "registry.example.com/nas:1", **(plugin or {})}
    template = {"Runtime": "plugin", "PluginSpec": plugin_spec, **(task or {})}
    spec = msgspec.convert({"Name": "nas", "TaskTemplate": template, **fields}, ServiceSpec)
    return normalize_spec(spec)


def test_plugin_service_is_global_and_has_a_registry():
    spec = build_spec()

    assert check_service_spec(spec) == []
    assert spec.Mode.Global is not None
    assert get_registry(spec.TaskTemplate) == "registry.example.com"


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (build_spec(task={"PluginSpec": None}), "plugin spec must be set"),
        (build_spec(Mode={"Replicated": {}}), "must use global mode"),
        (build_spec(Mode={"GlobalJob": {}}), "must use global mode"),
        (build_spec({"remote": ""}), "Remote is not a valid"),
        (build_spec({"name": "Upper"}), "Name is not a valid"),
        (build_spec({"name": "nas@sha256:" + "a" * 64}), "digest"),
        (build_spec({"env": ["DEBUG"]}), "NAME=value"),
        (build_spec(task={"Networks": [{"Target": "net"}]}), "networks"),
        (build_spec(task={"Resources": {"Limits": {"Pids": 9}}}), "resource limits"),
        (build_spec(EndpointSpec={"Ports": [{"TargetPort": 80}]}), "published ports"),
        (build_spec(Labels={"skep.rollout.strategy": "canary"}), "the label skep.rollout"),
    ],
)
def test_invalid_plugin_service_is_refused(spec, message):
    with pytest.raises(InvalidArgument, match=message):
        check_service_spec(spec)


def test_plugin_service_needs_upgraded_managers():
    request = WriteRequest("/services/create", build_spec())

    assert find_missing_feature(request, 2).name == "plugin services"
    assert find_missing_feature(request, 3) is None


def test_plugin_service_needs_an_administrator():
    teams = Teams()
    try:
        for user in ("erin", "carol"):
            with refused("PluginSpec"):
                teams.call(create_service(teams.env_of(user), build_spec(Name="shop_nas"), ""))
    finally:
        teams.close()


def test_variables_of_a_plugin_are_hidden_and_restored():
    spec = build_spec({"env": ["KEY=hunter2"]})

    assert "hunter2" not in repr(hide_values([spec, [*diff_specs(build_spec(), spec)]]))
    assert restore_values(hide_values(spec), spec) == spec
