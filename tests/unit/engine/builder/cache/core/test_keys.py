"""The changes that invalidate a step's cache key. Source: the observed behavior of dockerd."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from engine.builder.cache.core.keys import RunEnvironment, compute_cache_key, compute_layers_digest
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    LocalFiles,
    MakeDirectory,
    Mount,
    RunCommand,
    StepFiles,
    UseImage,
    list_inputs,
)

PARENTS = ("sha256:a", "sha256:b")
ENVIRONMENT = RunEnvironment()
BIND = Mount(kind="bind", target="/src", source=StepFiles("s"), source_path="/out")
RUN = RunCommand(arguments=("make",), environment=("A=b",), mounts=(BIND,))
COPY = CopyFiles(parts=(CopyPart(source=LocalFiles("context"), paths=("f",)),), destination="/f")


@pytest.mark.parametrize(
    "changed",
    [
        {"arguments": ("make", "all")},
        {"environment": ("A=c",)},
        {"directory": "/src"},
        {"user": "www"},
        {"network": "none"},
        {"mounts": (replace(BIND, target="/other"),)},
        {"mounts": (Mount(kind="secret", target="/run/secrets/a", id="a"),)},
    ],
)
def test_run_key_changes_with_the_command(changed: dict[str, Any]) -> None:
    before = compute_cache_key(PARENTS, RUN, ["word"], ENVIRONMENT)

    assert before != compute_cache_key(PARENTS, replace(RUN, **changed), ["word"], ENVIRONMENT)


@pytest.mark.parametrize(
    "environment", [RunEnvironment(add_hosts=(("h", "10.0.0.1"),)), RunEnvironment(network="none")]
)
def test_extra_hosts_and_network_affect_run_but_not_copy(environment: RunEnvironment) -> None:
    assert compute_cache_key(PARENTS, RUN, ["w"], ENVIRONMENT) != compute_cache_key(
        PARENTS, RUN, ["w"], environment
    )
    assert compute_cache_key(PARENTS, COPY, ["w"], ENVIRONMENT) == compute_cache_key(
        PARENTS, COPY, ["w"], environment
    )


def test_proxy_variables_do_not_affect_the_key() -> None:
    behind_proxy = replace(RUN, proxies=("http_proxy=http://proxy",))

    assert compute_cache_key(PARENTS, RUN, ["w"], ENVIRONMENT) == compute_cache_key(
        PARENTS, behind_proxy, ["w"], ENVIRONMENT
    )


def test_key_depends_on_parent_layers_and_inputs() -> None:
    keys = {
        compute_cache_key(PARENTS, COPY, ["w"], ENVIRONMENT),
        compute_cache_key(PARENTS[:1], COPY, ["w"], ENVIRONMENT),
        compute_cache_key(PARENTS, COPY, ["v"], ENVIRONMENT),
    }

    assert len(keys) == 3


def test_copy_link_key_ignores_parent_layers() -> None:
    linked = replace(COPY, is_link=True)

    assert compute_cache_key(PARENTS, linked, ["w"], ENVIRONMENT) == compute_cache_key(
        (), linked, ["w"], ENVIRONMENT
    )


def test_source_step_affects_the_key_only_through_its_digest() -> None:
    other = replace(RUN, mounts=(replace(BIND, source=StepFiles("t")),))

    assert compute_cache_key(PARENTS, RUN, ["w"], ENVIRONMENT) == compute_cache_key(
        PARENTS, other, ["w"], ENVIRONMENT
    )


def test_inputs_are_listed_in_order() -> None:
    assert list_inputs(RUN) == (CopyPart(source=StepFiles("s"), paths=("/out",)),)
    assert list_inputs(COPY) == COPY.parts
    assert (
        list_inputs(MakeDirectory(path="/x")) + list_inputs(UseImage(reference="r", chain_ids=()))
        == ()
    )


def test_layers_digest_depends_on_layers_and_their_order() -> None:
    assert (
        len(
            {
                compute_layers_digest(PARENTS),
                compute_layers_digest(PARENTS[::-1]),
                compute_layers_digest(()),
            }
        )
        == 3
    )
