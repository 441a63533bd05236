"""The script that judges a load, in real shells."""

from __future__ import annotations

import os
import subprocess

import pytest

from manager.data.restores.core.load_script import build_load_script, describe_lost_writes


@pytest.fixture(params=["sh", "bash"])
def load(request, tmp_path):
    """Run a command in a volume that has a mount point and a file of the image."""
    data, dump = tmp_path / "it's data", tmp_path / "dump"
    (data / "below").mkdir(parents=True)
    (data / "seed").write_text("seed")
    os.utime(data / "seed", (1, 1))
    dump.write_text("rows")
    os.utime(dump, (2, 2))

    def run(command, *arguments, permits_writes_below=False, **variables):
        others = [f"{data}/below", str(tmp_path)]
        script = build_load_script(
            command,
            str(dump),
            {str(data): str(data)},
            others,
            permits_writes_below=permits_writes_below,
        )
        return subprocess.run(
            [f"/bin/{request.param}", "-c", script, "load", *arguments],
            cwd=data, env=os.environ | variables, capture_output=True, text=True, check=False,
        )  # fmt: skip

    return run


@pytest.mark.parametrize(
    ("command", "exit_code"),
    [
        ("cat >.rows", 0),
        ("cat >seed", 0),
        ("cat >seed; touch -d @0 seed", 0),
        ("mkdir z; cd z; seq 500 | xargs touch", 0),
        ("cat >rows; exit 3", 3),
        ("cat >../rows", 1),
        ("touch lock; rm lock", 1),
        ("tee rows >below/rows", 1),
    ],
)
def test_load_succeeds_only_if_the_command_fills_its_own_volume(load, command, exit_code) -> None:
    assert load(command).returncode == exit_code


@pytest.mark.parametrize(("command", "exit_code"), [("echo >seed", 0), ("echo >new", 0), (":", 1)])
def test_image_needs_only_a_shell(load, command, exit_code) -> None:
    assert load(command, PATH="/missing").returncode == exit_code


def test_write_outside_the_volume_is_named(load, tmp_path) -> None:
    assert load("cat >first").stderr == ""

    result = load("tee rows >../log")

    assert result.returncode == 0
    assert result.stderr.strip() == describe_lost_writes(str(tmp_path))


def test_command_gets_its_arguments_and_variables_unchanged(load) -> None:
    assert load('printf "%s|" "$@" "$file"', "-c", "a b", file="f").stdout == "-c|a b|f|"


def test_permitted_write_below_the_volume_is_named_but_is_not_enough(load) -> None:
    result = load("tee rows >below/log", permits_writes_below=True)

    assert result.returncode == 0
    assert "/below, but these files are discarded" in result.stderr
    assert load("cat >../rows", permits_writes_below=True).returncode == 1
