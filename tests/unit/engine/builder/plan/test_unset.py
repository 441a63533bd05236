"""`--unset` and `FROM --reset`. Source: the Dockerfile reference, 1-labs."""

from __future__ import annotations

from typing import Any

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.steps import RunCommand
from skep.api.types.containers import ContainerConfig, HealthConfig
from tests.unit.engine.builder.plan.plans import history, image_config, make_plan, plan_target

FULL: dict[str, Any] = {
    "Env": ["PATH=/base", "A=a"],
    "Labels": {"l": "1"},
    "Volumes": {"/v/": {}, "/w": {}},
    "ExposedPorts": {"80/tcp": {}},
    "Healthcheck": HealthConfig(Test=["CMD", "true"]),
    "Shell": ["/bin/bash", "-c"],
    "StopSignal": "SIGINT",
    "WorkingDir": "/work",
    "User": "1000",
    "OnBuild": ["COPY --from=nowhere a b"],
    "Entrypoint": ["/entry"],
    "Cmd": ["cmd"],
}
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def config(text: str) -> ContainerConfig:
    """Return the resulting config, for a base image that sets every field."""
    return plan_target(text, {"full": image_config(**FULL)}).config.config


def environment(text: str) -> list[str]:
    """Return the environment of the last RUN."""
    command = make_plan(text, {"full": image_config(**FULL)}).steps[-1].action
    assert isinstance(command, RunCommand)
    return sorted(command.environment)


def test_reset_all_clears_every_field() -> None:
    assert config("FROM --reset=all full") == ContainerConfig(Env=[PATH])


def test_single_fields_are_reset() -> None:
    remaining = config("FROM --reset=label --reset=volume,onbuild,label full")

    assert not remaining.Labels
    assert not remaining.Volumes
    assert (
        remaining.Env,
        remaining.WorkingDir,
        remaining.User,
    ) == (["PATH=/base", "A=a"], "/work", "1000")


def test_args_survive_reset_env() -> None:
    base = "FROM full AS one\nENV B=b\nARG C=c\nFROM --reset=env,onbuild one\nRUN env"

    assert environment(base.replace("FROM full", "FROM --reset=onbuild full")) == ["C=c", PATH]


def test_variables_labels_and_volumes_are_unset() -> None:
    text = (
        "FROM --reset=onbuild full\nARG A=arg N=l\nENV A=env B=b\nENV --unset A B c\n"
        "ENV X=${A:-none}\n"
        "LABEL --unset $N\nVOLUME --unset /v /x\nRUN env\n"
    )
    target = plan_target(text, {"full": image_config(**FULL)})

    assert environment(text) == ["N=l", "PATH=/base", "X=none"]
    assert target.config.config.Env == ["PATH=/base", "X=none"]
    assert (target.config.config.Labels, target.config.config.Volumes) == ({}, {"/w": {}})
    assert {"ENV --unset A B c", "LABEL --unset l", "VOLUME --unset [/v /x]"} < {*history(target)}


@pytest.mark.parametrize(
    ("instruction", "message"),
    [
        ("ENV", "ENV --unset names can not be blank"),
        ("LABEL", "LABEL --unset names can not be blank"),
        ("VOLUME", "VOLUME specified can not be an empty string"),
    ],
)
def test_names_that_expand_to_nothing_are_rejected(instruction: str, message: str) -> None:
    with pytest.raises(DockerfileError, match=message):
        make_plan(f"FROM scratch\nARG EMPTY\n{instruction} --unset ${{EMPTY}}\n")
