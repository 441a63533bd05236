"""Targets and values of secret variables."""

from __future__ import annotations

import pytest

from skep.api.errors import InvalidArgument
from skep.api.labels.secret_variables import (
    VARIABLE_LIMIT_BYTES,
    list_variable_source_ids,
    to_variable_value,
)
from skep.api.labels.table.secrets import SECRET_VARIABLE
from skep.api.types.configs import ConfigReference
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import TaskSpec

SPEC = TaskSpec(
    ContainerSpec=ContainerSpec(
        Secrets=[
            SecretReference(File=FileTarget(Name="db"), SecretID="s1", SecretName="shop_db"),
            SecretReference(File=FileTarget(Name="/etc/key"), SecretID="s2", SecretName="key"),
        ],
        Configs=[
            ConfigReference(File=FileTarget(Name="/db"), ConfigID="c1", ConfigName="db"),
            ConfigReference(File=FileTarget(), ConfigID="c2", ConfigName="mode"),
        ],
    )
)


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("db", {"s1"}),
        ('"db"', {"s1"}),
        ("/run/secrets/db", {"s1"}),
        ("/etc/key", {"s2"}),
        ("/db", {"c1"}),
        ("mode", {"c2"}),
        ("shop_db", set()),
        ("", set()),
    ],
)
def test_target_names_a_secret_before_a_config(target: str, expected: set[str]) -> None:
    assert list_variable_source_ids(SPEC, {f"{SECRET_VARIABLE.prefix}A": target}) == expected


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"a=b c", "a=b c"),
        (b"a \n", "a "),
        (b"a\r\n", "a"),
        (b"a\r", "a\r"),
        (b"\n", ""),
        (b"a\nb\n", "a\nb\n"),
        (b"a\n\n", "a\n\n"),
        ("grüß".encode(), "grüß"),
        ("a\r\n".encode("utf-8-sig"), "a"),
    ],
)
def test_only_a_single_line_loses_its_line_ending(content: bytes, expected: str) -> None:
    assert to_variable_value("A", content) == expected


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"hunter\0", "NUL"),
        (b"hunter\xff", "UTF-8"),
        ("hunter".encode("utf-16"), "UTF-16, not UTF-8"),
        (b"hunter" * 30_000, "131069 bytes"),
    ],
    ids=["NUL", "binary", "PowerShell", "long"],
)
def test_unusable_content_is_refused_and_not_quoted(content: bytes, reason: str) -> None:
    with pytest.raises(InvalidArgument, match=reason) as raised:
        to_variable_value("A", content)

    assert "hunter" not in raised.value.message


def test_limit_counts_the_name() -> None:
    content = b"x" * (VARIABLE_LIMIT_BYTES - 3)

    assert to_variable_value("A", content) == content.decode()
    with pytest.raises(InvalidArgument):
        to_variable_value("AB", content)
