"""The release of a member's data leaves the successor's command as it is."""

import subprocess

import pytest

from agent.databases.core.successor import add_release
from engine.containers.core.merge import merge
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest


@pytest.mark.parametrize(
    ("own", "output"),
    [
        ({}, "image default\n"),
        ({"Cmd": ["two  words"]}, "image two  words\n"),
        ({"Entrypoint": ["echo", "own"]}, "own\n"),
        ({"Entrypoint": [""], "Cmd": ["echo", "bare"]}, "bare\n"),
    ],
)
def test_command_runs_after_the_release(own, output, tmp_path, monkeypatch):
    monkeypatch.setenv("PGDATA", str(tmp_path))
    image = ContainerConfig(Entrypoint=["echo", "image"], Cmd=["default"], Env=["PGDATA=/data"])
    request = ContainerCreateRequest(**own)

    request = add_release(request, merge(request, image))

    assert subprocess.check_output([*request.Entrypoint, *(request.Cmd or ())], text=True) == output


def test_another_server_needs_no_shell():
    request = ContainerCreateRequest(Cmd=["etcd"])

    assert add_release(request, ContainerConfig()) == request
