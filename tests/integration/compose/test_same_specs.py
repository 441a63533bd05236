"""Skep makes the same specs from a file as `docker stack deploy` and `docker compose config` do."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from skep.api.types.deploys.stacks import StackSpec
from skep.client.compose.load import load_stack
from tests.integration.compose.corpus import (
    SHELL,
    SPEC_CASES,
    STACK_CASES,
    deploy_with_docker,
    list_files,
    needs_docker,
    run_docker,
)
from tests.integration.compose.recorder import record
from tests.support.docker_plugins import CONFIGS, needs_plugins

pytestmark = needs_docker

_KINDS = ("Services", "Networks", "Secrets", "Configs")


def _flatten(value: Any, path: str = "") -> dict[str, Any]:
    """Return each field by its path, so that a failure names the fields that differ."""
    if not value or not isinstance(value, dict | list):
        return {path: value}
    entries = value.items() if isinstance(value, dict) else enumerate(value)
    return {k: v for key, item in entries for k, v in _flatten(item, f"{path}/{key}").items()}


def _list_fields(spec: StackSpec) -> dict[str, Any]:
    stack = msgspec.to_builtins(spec)
    return _flatten({kind: {item["Name"]: item for item in stack.get(kind, ())} for kind in _KINDS})


@pytest.mark.parametrize("case", STACK_CASES, ids=lambda case: case.name)
def test_specs_equal_the_requests_of_docker_stack_deploy(case: Path, tmp_path: Path) -> None:
    with record(tmp_path / "s") as recorder:
        deploy_with_docker(f"unix://{tmp_path}/s", tmp_path, list_files(case), "shop")
    requests = {kind: recorder.created[kind.lower()] for kind in _KINDS}
    for service in requests["Services"]:
        container = service["TaskTemplate"]["ContainerSpec"]
        # The command adds the tag as it sends a spec, and orders the mounts of one config randomly.
        container["Image"] = container["Image"].removesuffix(":latest")
        container.get("Configs", []).sort(key=lambda c: (c["ConfigName"], c["File"]["Name"]))
    expected = _list_fields(msgspec.convert({"Name": "shop", **requests}, StackSpec))

    actual = _list_fields(load_stack(list_files(case), "shop", SHELL).spec)

    assert {path: actual[path] for path in actual if "/Labels/skep." not in path} == expected


@needs_plugins
@pytest.mark.parametrize("config", CONFIGS, ids=lambda config: config.name)
@pytest.mark.parametrize("case", SPEC_CASES, ids=lambda case: case.name)
def test_project_equals_its_output_of_docker_compose_config(
    case: Path, config: Path, tmp_path: Path
) -> None:
    """The output is one file in long forms, without variables, profiles or references."""
    output = run_docker(f"unix://{tmp_path}/unused", config, "compose", "config", cwd=case)
    resolved = yaml.safe_load(output)
    for service in resolved["services"].values():
        service.pop("profiles", None)
        for secret in service.get("secrets", ()):
            secret["target"] = secret["target"].removeprefix("/run/secrets/")
        for mount in service.get("volumes", ()):
            for options in ("bind", "volume"):  # Compose adds them to every short form
                if mount.get(options) in ({}, {"create_host_path": True}):
                    del mount[options]
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump(resolved))
    secret = {"PASSWORD": "not-a-real-one"}
    expected = load_stack([], None, secret, cwd=tmp_path).spec

    actual = load_stack([], None, SHELL, cwd=case).spec

    assert _list_fields(actual) == _list_fields(expected)
