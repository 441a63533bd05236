"""Container Device Interface (CDI) devices in real containers."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node

SPEC = {
    "cdiVersion": "0.6.0",
    "kind": "example.com/zero",
    "devices": [
        {
            "name": "one",
            "containerEdits": {
                "deviceNodes": [{"path": "/dev/my-zero", "hostPath": "/dev/zero"}],
                "env": ["ZERO=one"],
            },
        }
    ],
}


HOOKS = ("createRuntime", "poststart", "poststop")


def spec_with_hooks(directory: str) -> dict[str, object]:
    """Return a CDI specification whose hooks each create a file."""
    hooks = [
        {"hookName": name, "path": "/bin/sh", "args": ["sh", "-c", f"echo >> {directory}/{name}"]}
        for name in HOOKS
    ]
    device = {"name": "one", "containerEdits": {"hooks": hooks}}
    return {"cdiVersion": "0.6.0", "kind": "example.com/hooked", "devices": [device]}


@pytest.fixture(scope="module")
def directory() -> Iterator[str]:
    """Yield a directory for CDI specifications."""
    with tempfile.TemporaryDirectory(prefix="skep-cdi-") as path:
        yield path


@pytest.fixture(scope="module")
def node(directory: str) -> Iterator[Node]:
    """Yield a daemon with several CDI specifications, including an invalid one."""
    Path(directory, "zero.json").write_text(json.dumps(SPEC))
    Path(directory, "hooked.json").write_text(json.dumps(spec_with_hooks(directory)))
    Path(directory, "broken.json").write_text("{")
    node = new_node()
    node.root.joinpath("daemon.json").write_text(json.dumps({"cdi-spec-dirs": [directory]}))
    with with_busybox(node):
        yield node


def test_cdi_device_is_injected_by_name(node: Node) -> None:
    """The name has the form `--device vendor.com/kind=name`."""
    script = "head -c 3 /dev/my-zero | wc -c; echo $ZERO"
    result = node.docker(
        "run", "--rm", "--device", "example.com/zero=one", "busybox", "sh", "-c", script
    )

    assert result.stdout.split() == ["3", "one"]


def test_every_cdi_hook_runs_once(node: Node, directory: str) -> None:
    """The test includes the poststart and poststop hooks, which undo the work of the others."""
    node.docker("run", "--name", "hooked", "--device", "example.com/hooked=one", "busybox", "true")
    node.docker("rm", "hooked")  # returns after all cleanup of the run

    markers = {name: Path(directory, name) for name in HOOKS}

    assert dict.fromkeys(HOOKS, "\n") == {
        name: path.read_text() if path.exists() else "" for name, path in markers.items()
    }


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--device", "example.com/zero=two"), "unresolvable CDI devices example.com/zero=two"),
        (("--gpus", "all"), 'could not select device driver "" with capabilities: [[gpu]]'),
    ],
)
def test_unknown_device_is_refused_with_the_docker_message(
    node: Node, arguments: tuple[str, ...], message: str
) -> None:
    """Scripts match on these messages."""
    result = node.docker("run", "--rm", *arguments, "busybox", "true", check=False)

    assert result.returncode == 125
    assert message in result.stderr
