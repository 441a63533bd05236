"""Merge the image's configuration into a create request."""

from __future__ import annotations

import pytest

from engine.containers.core.merge import NoCommand, command_line, merge
from skep.api.types.containers import ContainerConfig

IMAGE = ContainerConfig(
    Entrypoint=["/entry"], Cmd=["serve"], Env=["PATH=/bin", "A=image"], User="www",
    WorkingDir="/srv", Labels={"a": "image", "b": "image"}, Volumes={"/data": {}},
    ExposedPorts={"80/tcp": {}}, StopSignal="SIGINT",
)  # fmt: skip


@pytest.mark.parametrize(
    ("entrypoint", "command", "argv"),
    [
        (None, None, ["/entry", "serve"]),
        (None, ["other"], ["/entry", "other"]),
        (["/mine"], None, ["/mine"]),
        (["/mine"], ["x"], ["/mine", "x"]),
        ([""], ["x"], ["x"]),
        ([], ["x"], ["x"]),
        ([], None, ["serve"]),
    ],
)
def test_entrypoint_override_drops_the_image_cmd(
    entrypoint: list[str] | None, command: list[str] | None, argv: list[str]
) -> None:
    merged = merge(ContainerConfig(Entrypoint=entrypoint, Cmd=command), IMAGE)

    path, args = command_line(merged)

    assert argv == [path, *args]


def test_no_command_anywhere_is_refused() -> None:
    with pytest.raises(NoCommand, match="no command specified"):
        merge(ContainerConfig(Entrypoint=[""]), IMAGE)


def test_request_env_overrides_image_env() -> None:
    """The request's variables come first, as in Docker."""
    merged = merge(ContainerConfig(Env=["A=mine", "B"]), IMAGE)

    assert merged.Env == ["A=mine", "B", "PATH=/bin"]


def test_empty_fields_are_inherited_from_the_image() -> None:
    """Maps are merged, and the request's values win."""
    merged = merge(ContainerConfig(Labels={"a": "mine"}, ExposedPorts={"81/tcp": {}}), IMAGE)

    assert merged.Labels == {"a": "mine", "b": "image"}
    assert merged.ExposedPorts == {"80/tcp": {}, "81/tcp": {}}
    assert merged.Volumes == {"/data": {}}
    assert (merged.User, merged.WorkingDir, merged.StopSignal) == ("www", "/srv", "SIGINT")
