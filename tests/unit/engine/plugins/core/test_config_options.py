"""The arguments of `docker plugin set`."""

import pytest
from msgspec.structs import replace

from engine.plugins.core.config import carry_over_values, parse_assignments, resolve_settings
from skep.api.errors import InvalidArgument
from skep.api.types.plugins import PluginArgs, PluginEnv, PluginMount
from tests.fakes.plugin_host import build_record

RECORD = build_record(
    Env=[PluginEnv(Name="KEY", Settable=["value"]), PluginEnv(Name="FIXED", Value="1")],
    Mounts=[PluginMount(Name="state", Source="/a", Settable=["source"])],
    Args=PluginArgs(Name="args", Settable=["value"]),
)


def test_values_replace_the_defaults():
    values = parse_assignments(RECORD.config, ["KEY=a.b=c", "state.source=/b", "args=-v -x"])

    settings = resolve_settings(replace(RECORD, values=values))

    assert settings.Env == ["KEY=a.b=c", "FIXED=1"]
    assert settings.Mounts[0].Source == "/b"
    assert settings.Args == ["-v", "-x"]


@pytest.mark.parametrize("key", ["", "OTHER", "FIXED", "state.destination", "KEY=\0"])
def test_invalid_assignment_is_refused_without_its_value(key):
    with pytest.raises(InvalidArgument) as error:
        parse_assignments(RECORD.config, [f"{key}=hunter2"])

    assert "hunter2" not in error.value.message


def test_upgrade_does_not_turn_a_variable_into_a_mount():
    mounts = [PluginMount(Name="KEY", Settable=["source"]), *RECORD.config.Mounts]
    values = {"KEY": "/", "state": "/b", "args": "-v"}

    kept = carry_over_values(values, RECORD.config, build_record(Mounts=mounts).config)

    assert kept == {"state": "/b"}
