"""Parsing of image configurations."""

from __future__ import annotations

import json
from typing import Any

import pytest

from engine.images.core.image_config import encode_config, parse_image_config
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig

DIGEST = f"sha256:{'a' * 64}"


def test_config_keys_are_case_insensitive() -> None:
    """Images are tested against Go's decoder, which ignores case."""
    document = {
        "rootfS": {"diff_ids": [DIGEST]},
        "Config": {"cmd": ["hi"], "env": ["A=b", None], "Labels": {"a": None}},
    }

    config = parse_image_config(json.dumps(document).encode())

    assert config.rootfs.diff_ids == [DIGEST]
    assert config.config == ContainerConfig(Cmd=["hi"], Env=["A=b", ""], Labels={"a": ""})


def test_null_in_config_counts_as_absent() -> None:
    """Docker writes null for empty lists and maps."""
    document: dict[str, Any] = {
        "os": "linux", "config": {"Cmd": None, "User": None, "Labels": {"a": "b"},
                                  "Healthcheck": {"Test": ["NONE"], "Retries": None}},
        "history": [{"created_by": "x", "comment": None}], "rootfs": {"diff_ids": None},
    }  # fmt: skip

    config = parse_image_config(json.dumps(document).encode())

    assert config.config.Labels == {"a": "b"}
    assert config.config.User == ""
    assert parse_image_config(encode_config(config)) == config


@pytest.mark.parametrize(
    "document",
    [b"[]", b"{", b'{"os":"windows"}', b'{"rootfs":{"diff_ids":["x"]}}', b'{"config":{"Env":1}}',
     b'{"config":' * 100_000],
)  # fmt: skip
def test_invalid_config_is_rejected(document: bytes) -> None:
    """Cases: wrong types, another OS, invalid digests."""
    with pytest.raises(InvalidArgument):
        parse_image_config(document)
