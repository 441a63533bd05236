"""The schema of `skep stack schema`, checked with a real validator."""

from __future__ import annotations

import json
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator

from skep.api.labels.registry import LABELS
from skep.api.labels.value_types import OFF_WORDS, ON_WORDS
from skep.client.compose.core.json_schema import build_json_schema
from skep.client.compose.core.scalars import resolve_scalar
from skep.client.main import main
from tests.manual.pages import PAGES, example, read_blocks
from tests.unit.skep.client.compose.conftest import stack_file

SCHEMA = build_json_schema()
_VALUES = (
    *("", "0", "1", "5", "007", "80", "80/tcp", "4096", "65535", "0.5", "50%", "' 5 '"),
    *("30s", "1h30m", "1.5h", "5 min", "1 Hour 5 minutes", "2d", "500ms", "Blue_Green"),
    *("bluegreen", "blue/green", "blue green", "START-FIRST", *ON_WORDS, *OFF_WORDS),
)


def list_errors(text: str) -> list[str]:
    text = text.replace("!reset ", "")  # an editor checks the value under a tag
    return [error.json_path for error in Draft7Validator(SCHEMA).iter_errors(yaml.safe_load(text))]


def test_command_prints_a_valid_schema(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["stack", "schema"]) == 0

    printed = json.loads(capsys.readouterr().out)
    Draft7Validator.check_schema(printed)
    assert printed == SCHEMA


@pytest.mark.parametrize(
    "text",
    [
        example("label-syntax.md", "labels"),
        example("label-syntax.md", "block"),
        stack_file("x-skep: {rebalance: true, http: {port: '${PORT:-80}'}, rollout.bake: $BAKE}"),
        stack_file("x-skep: {schedule: '@daily', schedule.missed: Skip, x-note: 1, http: null}"),
        stack_file("x-skep: {skep.http.port: 80, skep.rollout: {check.up: up}}"),
        stack_file("x-skep: {schedule: {overlap: wait}, secrets: {env: {DB_URL: db}}}"),
        stack_file("x-skep: {rollout: {check.up: up == 1, steps: [10: 5m, 100]}}"),
        stack_file("deploy: {labels: {team: shop, skep.rollout.strategy: '${HOW}'}}"),
        stack_file("deploy: {labels: [skep.rollout.check.a=up, 'skep.${KEY}=1', skeptic=1]}"),
        "networks: {a: null, b: {driver_opts: {skep.overlay.port: 4790, encrypted: ''}}}",
        "x-skep: {anything: 1}",
    ],
)
def test_good_file_is_accepted(text: str) -> None:
    assert list_errors(text) == []


@pytest.mark.parametrize(
    "keys",
    [
        "x-skep: {rolout: {}}",
        "x-skep: {rollout: {stratgy: canary}}",
        "x-skep: {rollout: canary}",
        "x-skep: {rollout: {strategy: green}}",
        "x-skep: {rollout: {strategy: true}}",
        "x-skep: {rollout: {bake: 5}}",
        "x-skep: {rollout: {bake: soon}}",
        "x-skep: {http: {port: 70000}}",
        "x-skep: {http: {drain: [30s]}}",
        "x-skep: {schedule: {cron: '@daily'}}",
        "x-skep: {expires: 90d}",
        "deploy: {labels: {skep.rollout.stratgy: canary}}",
        "deploy: {labels: {skep.rebalance: maybe}}",
        "deploy: {labels: {skep.http.host: [a.test]}}",
        "deploy: {labels: [skep.http.ports=80]}",
        "labels: {skep.http.port: 80}",
    ],
)
def test_mistake_is_found(keys: str) -> None:
    [path] = list_errors(stack_file(keys))

    assert path.startswith("$.services.web")


def test_schema_accepts_every_value_that_a_label_accepts() -> None:
    refused: list[tuple[str, Any]] = []
    for name, label in LABELS.items():
        validator = Draft7Validator(SCHEMA["definitions"][name])
        texts = [*_VALUES, *label.type.words, *map(str.upper, label.type.words), label.default]
        for text in filter(label.accepts, texts):
            values = (text, resolve_scalar(text))
            refused += [(name, value) for value in values if not validator.is_valid(value)]

    assert refused == []


def test_schema_accepts_the_compose_files_of_the_manual() -> None:
    blocks = [block for page in PAGES for block in read_blocks(page) if block.language == "yaml"]
    files = [block for block in blocks if "services:" in block.text and "skep" in block.text]

    assert len(files) > 5
    assert [(block.page, block.line) for block in files if list_errors(block.text)] == []
