"""Validation of `auto-unlock` in daemon.json."""

from __future__ import annotations

import pytest

from agent.startup.config import build_config
from agent.startup.engine_settings import InvalidConfiguration

VAULT = {"address": "https://vault:8200", "key": "k", "token-file": "/token"}


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ({"vault": VAULT, "command": {"encrypt": ["a"], "decrypt": ["b"]}}, "either vault or"),
        ({"vault": VAULT | {"address": "vault:8200"}}, "address must be like"),
        ({"vault": VAULT | {"address": "https://me:secret@vault"}}, "address must be like"),
        ({"vault": VAULT | {"token-file": ""}}, "either token-file or login"),
        ({"vault": VAULT | {"token-file": "token"}}, "must be absolute"),
        ({"vault": VAULT | {"token": "secret"}}, "token"),
        ({"command": {"encrypt": [], "decrypt": ["b"]}}, "a program and its arguments"),
        ({"command": "kms"}, "command"),
    ],
)
def test_invalid_setting_is_refused_by_its_name(value, message):
    with pytest.raises(InvalidConfiguration, match=message) as error:
        build_config({"auto-unlock": value})

    assert "auto-unlock" in error.value.message
    assert "secret" not in error.value.message
