"""Builds that use private registries, whose credentials only the client has."""

from __future__ import annotations

import base64
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, RegistryServer, htpasswd_auth, run_registry
from tests.integration.node.token_registry import run_token_registry
from tests.support.docker_plugins import needs_plugins

pytestmark = [
    needs_plugins,
    pytest.mark.skipif(
        BINARY is None or shutil.which("htpasswd") is None, reason="needs docker-registry, htpasswd"
    ),
]


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[RegistryServer]:
    """Run a registry that admits only the user ann."""
    with run_registry(htpasswd_auth(tmp_path, "ann", "secret")) as registry:
        yield registry


@pytest.fixture
def logged_in(every_client: Project, registry: RegistryServer, tmp_path: Path) -> Project:
    """Return a project whose client has ann's credentials."""
    return _with_credentials(every_client, registry, tmp_path)


def _with_credentials(project: Project, registry: RegistryServer, root: Path) -> Project:
    config = root / "config"
    config.mkdir()
    (config / "cli-plugins").symlink_to(project.config / "cli-plugins")
    credentials = base64.b64encode(b"ann:secret").decode()
    (config / "config.json").write_text(
        json.dumps({"auths": {registry.host: {"auth": credentials}}})
    )
    project.config = config
    return project


def test_pushed_result_can_be_used_as_a_base_image(
    logged_in: Project, registry: RegistryServer
) -> None:
    name = f"{registry.host}/team/base:1"
    logged_in.write("FROM busybox\nRUN echo pushed >/f\n")
    logged_in.build("-t", name, "--push")
    logged_in.docker("image", "rm", name)

    logged_in.write(f"FROM {name}\nRUN cat /f\n")
    printed = logged_in.build("--no-cache")

    assert any(line.endswith(" pushed") for line in printed.err.splitlines())


def test_base_image_pull_fails_without_credentials(
    every_client: Project, registry: RegistryServer
) -> None:
    every_client.write(f"FROM {registry.host}/team/base:1\n")

    printed = every_client.docker("build", ".")

    assert printed.code == 1
    assert f"FROM {registry.host}/team/base:1" in printed.err


def test_client_fetches_tokens_without_sharing_its_password(
    every_client: Project, tmp_path: Path
) -> None:
    with run_token_registry(tmp_path, "ann", "secret") as (registry, tokens):
        logged_in = _with_credentials(every_client, registry, tmp_path)
        name = f"{registry.host}/team/base:1"
        logged_in.write("FROM busybox\nRUN echo pushed >/f\n")
        pushed = logged_in.build("-t", name, "--push")
        logged_in.docker("image", "rm", name)
        logged_in.write(f"FROM {name}\nRUN cat /f\n")

        pulled = logged_in.build("--no-cache")

        assert set(tokens.users) == {("ann", "secret")}
        for printed in (pushed, pulled):
            assert f"token for {registry.host}" in printed.err
            assert "sharing credentials" not in printed.err
