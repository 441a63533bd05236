"""Exported caches: BuildKit's cache config with Skep's own keys."""

from __future__ import annotations

import json

import pytest

from engine.builder.cache.core.manifest import (
    ExportedStep,
    add_inline_cache,
    create_cache_config,
    get_inline_cache,
    parse_cache_config,
)
from skep.api.errors import InvalidArgument

STEP = ExportedStep(id="sha256:a", name="[2/2] RUN x", keys=["sha256:k", "sha256:l"], parents=["b"])


def test_inline_cache_round_trips() -> None:
    cache = create_cache_config([(STEP, 1)], ["sha256:0", "sha256:1"])

    config = add_inline_cache(b'{"os":"linux","config":{"Env":null}}', cache)

    assert json.loads(config).keys() == {"os", "config", "moby.buildkit.cache.v0"}
    inline_cache = get_inline_cache(config)
    assert inline_cache is not None
    assert parse_cache_config(inline_cache) == {"sha256:k": (STEP, 1)}


def test_image_without_inline_cache_returns_none() -> None:
    assert get_inline_cache(b'{"os":"linux"}') is None


def test_buildkit_records_are_ignored() -> None:
    """The document is the example from BuildKit's documentation."""
    document = {
        "layers": [{"blob": "sha256:deadbeef", "parent": -1}],
        "records": [
            {"digest": "sha256:deadbeef"},
            {
                "digest": "sha256:deadbeef", "output": 1,
                "layers": [{"createdat": "", "layer": 1}],
                "inputs": [[{"selector": "sel", "link": 0}]],
            },
        ],
    }  # fmt: skip

    assert parse_cache_config(json.dumps(document).encode()) == {}


@pytest.mark.parametrize("document", [b"", b"[]", b'{"records":[{"skep":1}]}'])
def test_malformed_cache_is_rejected(document: bytes) -> None:
    with pytest.raises(InvalidArgument, match="malformed build cache"):
        parse_cache_config(document)
