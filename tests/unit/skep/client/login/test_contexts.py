"""The files of a login's Docker context."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from skep.api.errors import InvalidArgument, SkepError
from skep.client.connection.resolve import read_context_endpoint
from skep.client.login.contexts import LoginContext, LoginRecord

LOGIN = LoginRecord("tcp://node1:2376", "alice", 1)


def read_files(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.fixture
def context(docker_config: Path) -> LoginContext:
    context = LoginContext(docker_config, "prod")
    context.check_writable()
    context.write(LOGIN, "key", "certificate", b"ca")
    return context


def test_context_is_private_and_names_its_files(context, docker_config) -> None:
    endpoint = read_context_endpoint(docker_config, "prod")

    assert (str(endpoint), endpoint.tls.should_verify) == (LOGIN.Host, True)
    assert endpoint.tls.key.read_text() == "key"
    assert context.read_login() == LOGIN
    assert {path.stat().st_mode & 0o777 for path in docker_config.rglob("*.*")} == {0o600}
    assert context.tls_dir.stat().st_mode & 0o777 == 0o700


def test_renewal_without_a_ca_removes_the_old_one(context, docker_config) -> None:
    context.write(LOGIN, "new key", "new certificate", None)

    assert read_files(context.tls_dir) == {"key.pem": b"new key", "cert.pem": b"new certificate"}


def test_full_disk_leaves_the_old_login_as_it_was(context, docker_config, monkeypatch) -> None:
    before, results = read_files(docker_config), iter([None, None])

    def fsync(_descriptor: int) -> None:
        if next(results, "full"):
            raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(SkepError, match="No space left"):
        context.write(LOGIN, "new key", "new certificate", b"ca")

    assert read_files(docker_config) == before


def test_context_that_was_pointed_elsewhere_is_no_login(context, docker_config) -> None:
    [file] = docker_config.rglob("meta.json")
    content = json.loads(file.read_text())
    content["Endpoints"]["docker"]["Host"] = "ssh://other"
    file.write_text(json.dumps(content))

    assert (context.exists(), context.read_login()) == (True, None)


def test_selection_and_removal_keep_the_other_settings(context, docker_config, tmp_path) -> None:
    settings, file = {"auths": {"registry.example": {"auth": "eDp5"}}}, tmp_path / "linked.json"
    file.write_text(json.dumps(settings))
    (docker_config / "config.json").symlink_to(file)

    context.make_current()
    selected = json.loads(file.read_text())
    context.remove()

    assert selected == {**settings, "currentContext": "prod"}
    assert json.loads(file.read_text()) == settings
    assert list(read_files(docker_config)) == ["config.json"]


@pytest.mark.parametrize("name", ["default", "x", "a b", "../up", ""])
def test_name_that_docker_refuses_is_refused(docker_config, name: str) -> None:
    with pytest.raises(InvalidArgument, match="--context"):
        LoginContext(docker_config, name)
