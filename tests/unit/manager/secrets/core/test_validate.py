"""Specs of secrets and configs that the managers refuse."""

from __future__ import annotations

import pytest

from manager.secrets.core.validate import (
    CONFIG_LIMIT_BYTES,
    SECRET_LIMIT_BYTES,
    check_config_spec,
    check_secret_spec,
)
from manager.secrets.kinds import SECRET
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import SkepError
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec

PREFIX = "rpc error: code = InvalidArgument desc = "


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (SecretSpec(Data=b"x"), "name must be provided"),
        (
            SecretSpec(Name="a" * 65, Data=b"x"),
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end "
            "character must be [a-zA-Z0-9]",
        ),
        (SecretSpec(Name="a"), "secret data must be larger than 0 and less than 512000 bytes"),
        (
            SecretSpec(Name="a", Data=b"x" * SECRET_LIMIT_BYTES),
            "secret data must be larger than 0 and less than 512000 bytes",
        ),
        (ConfigSpec(Name="a"), "config data must be larger than 0 and less than 1024000 bytes"),
        (
            ConfigSpec(Name="a", Data=b"x" * CONFIG_LIMIT_BYTES),
            "config data must be larger than 0 and less than 1024000 bytes",
        ),
    ],
)
def test_secrets_and_configs_have_a_name_and_a_size(
    spec: SecretSpec | ConfigSpec, message: str
) -> None:
    with pytest.raises(SkepError) as refused:
        _check(spec)

    assert PREFIX + message == refused.value.message


@pytest.mark.parametrize(
    "spec",
    [
        SecretSpec(Name="a.b-c_d", Data=b"\0\xff"),
        SecretSpec(Name="a" * 64, Data=b"x" * (SECRET_LIMIT_BYTES - 1)),
        ConfigSpec(Name="a", Data=b"x" * (CONFIG_LIMIT_BYTES - 1)),
    ],
    ids=["odd", "large secret", "large config"],
)
def test_secrets_and_configs_hold_any_bytes(spec: SecretSpec | ConfigSpec) -> None:
    _check(spec)


def _check(spec: SecretSpec | ConfigSpec) -> None:
    if isinstance(spec, SecretSpec):
        check_secret_spec(spec)
    else:
        check_config_spec(spec)


@pytest.mark.parametrize(
    ("name", "data", "reason"),
    [
        ("", b"", "must have a name"),
        ("../keeper", b"", "name of a plugin's socket"),
        ("acme/keeper:latest", b"x", "takes no data"),
        ("keeper", b"x", "takes no data"),
    ],
)
def test_secret_of_a_plugin_needs_a_plain_name_and_no_data(
    name: str, data: bytes, reason: str
) -> None:
    with pytest.raises(InvalidSpec, match=reason):
        SECRET.check(SecretSpec(Name="db", Data=data, Driver=Driver(Name=name)))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"{{if .Task.Slot}}x", "unexpected EOF"),
        (b"{{.Task.Sloth}}", "field Sloth"),
        (b"\xff", "not text"),
    ],
)
def test_invalid_template_is_rejected(data: bytes, message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        check_config_spec(ConfigSpec(Name="c", Data=data, Templating=Driver(Name="golang")))


def test_template_that_needs_the_values_of_a_task_is_accepted() -> None:
    data = b'{{slice (env "COMMIT") 0 7}}'
    check_config_spec(ConfigSpec(Name="c", Data=data, Templating=Driver(Name="golang")))


def test_template_may_use_all_task_fields_and_functions() -> None:
    data = b'{{.Node.Hostname}} {{secret "a"}} {{env "B"}} {{index .Service.Labels "x"}}'
    check_config_spec(ConfigSpec(Name="c", Data=data, Templating=Driver(Name="golang")))


@pytest.mark.parametrize(
    "action",
    ["{{hunter2}}", "{{.hunter2}}", "{{$hunter2}}", '{{"hunter2" 1}}'],
)
def test_error_of_a_templated_secret_names_only_the_line(action: str) -> None:
    spec = SecretSpec(Name="s", Data=f"a\n{action}".encode(), Templating=Driver(Name="golang"))

    with pytest.raises(InvalidSpec, match="expansion:2: not a valid template") as raised:
        check_secret_spec(spec)

    assert "hunter2" not in raised.value.message
