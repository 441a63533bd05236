"""What images do not inherit: `--unset` and `FROM --reset` (Dockerfile reference, 1-labs)."""

from __future__ import annotations

from typing import Any

import pytest

from api.types.containers import ContainerConfig, HealthConfig
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.steps import RunCommand
from tests.unit.engine.builder.plan.plans import history, image, planned, target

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
    """Return the configuration of a file's image, on a base with everything."""
    return target(text, {"full": image(**FULL)}).config.config


def environment(text: str) -> list[str]:
    """Return what the last command finds in its environment."""
    command = planned(text, {"full": image(**FULL)}).steps[-1].action
    assert isinstance(command, RunCommand)
    return sorted(command.environment)


def test_everything_can_be_reset() -> None:
    assert ContainerConfig(Env=[PATH]) == config("FROM --reset=all full")


def test_single_fields_are_reset() -> None:
    left = config("FROM --reset=label --reset=volume,onbuild,label full")

    assert not left.Labels
    assert not left.Volumes
    assert (["PATH=/base", "A=a"], "/work", "1000") == (left.Env, left.WorkingDir, left.User)


def test_arguments_outlive_a_reset_of_the_environment_of_a_stage() -> None:
    base = "FROM full AS one\nENV B=b\nARG C=c\nFROM --reset=env,onbuild one\nRUN env"

    assert ["C=c", PATH] == environment(base.replace("FROM full", "FROM --reset=onbuild full"))


def test_variables_labels_and_volumes_are_unset() -> None:
    text = (
        "FROM --reset=onbuild full\nARG A=arg N=l\nENV A=env B=b\nENV --unset A B c\n"
        "ENV X=${A:-none}\n"
        "LABEL --unset $N\nVOLUME --unset /v /x\nRUN env\n"
    )
    made = target(text, {"full": image(**FULL)})

    assert ["N=l", "PATH=/base", "X=none"] == environment(text)
    assert ["PATH=/base", "X=none"] == made.config.config.Env
    assert ({}, {"/w": {}}) == (made.config.config.Labels, made.config.config.Volumes)
    assert {"ENV --unset A B c", "LABEL --unset l", "VOLUME --unset [/v /x]"} < {*history(made)}


@pytest.mark.parametrize(
    ("instruction", "message"),
    [
        ("ENV", "ENV --unset names can not be blank"),
        ("LABEL", "LABEL --unset names can not be blank"),
        ("VOLUME", "VOLUME specified can not be an empty string"),
    ],
)
def test_names_that_turn_out_empty_are_refused(instruction: str, message: str) -> None:
    with pytest.raises(DockerfileError, match=message):
        planned(f"FROM scratch\nARG EMPTY\n{instruction} --unset ${{EMPTY}}\n")
