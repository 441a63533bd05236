"""What makes a step run again, and what does not. Source: what dockerd was seen to do."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from engine.builder.cache.core.keys import RunEnvironment, cache_key, inputs_of, layers_digest
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    LocalFiles,
    MakeDirectory,
    Mount,
    RunCommand,
    StepFiles,
    UseImage,
)

TREE = ("sha256:a", "sha256:b")
AROUND = RunEnvironment()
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
def test_a_command_runs_again_when_something_of_it_changes(changed: dict[str, Any]) -> None:
    before = cache_key(TREE, RUN, ["word"], AROUND)

    assert before != cache_key(TREE, replace(RUN, **changed), ["word"], AROUND)


@pytest.mark.parametrize(
    "around", [RunEnvironment(add_hosts=(("h", "10.0.0.1"),)), RunEnvironment(network="none")]
)
def test_hosts_and_networks_run_commands_again_and_no_copies(around: RunEnvironment) -> None:
    assert cache_key(TREE, RUN, ["w"], AROUND) != cache_key(TREE, RUN, ["w"], around)
    assert cache_key(TREE, COPY, ["w"], AROUND) == cache_key(TREE, COPY, ["w"], around)


def test_the_clients_proxies_run_nothing_again() -> None:
    behind_proxy = replace(RUN, proxies=("http_proxy=http://proxy",))

    assert cache_key(TREE, RUN, ["w"], AROUND) == cache_key(TREE, behind_proxy, ["w"], AROUND)


def test_a_step_depends_on_the_tree_below_and_on_what_it_reads() -> None:
    keys = {
        cache_key(TREE, COPY, ["w"], AROUND),
        cache_key(TREE[:1], COPY, ["w"], AROUND),
        cache_key(TREE, COPY, ["v"], AROUND),
    }

    assert 3 == len(keys)


def test_a_linked_copy_does_not_depend_on_the_tree_below() -> None:
    linked = replace(COPY, is_link=True)

    assert cache_key(TREE, linked, ["w"], AROUND) == cache_key((), linked, ["w"], AROUND)


def test_where_another_steps_files_come_from_does_not_count_but_by_their_word() -> None:
    other = replace(RUN, mounts=(replace(BIND, source=StepFiles("t")),))

    assert cache_key(TREE, RUN, ["w"], AROUND) == cache_key(TREE, other, ["w"], AROUND)


def test_reads_are_told_in_order() -> None:
    assert (CopyPart(source=StepFiles("s"), paths=("/out",)),) == inputs_of(RUN)
    assert COPY.parts == inputs_of(COPY)
    assert () == inputs_of(MakeDirectory(path="/x")) + inputs_of(
        UseImage(reference="r", chain_ids=())
    )


def test_trees_with_other_layers_have_other_words() -> None:
    assert 3 == len({layers_digest(TREE), layers_digest(TREE[::-1]), layers_digest(())})
