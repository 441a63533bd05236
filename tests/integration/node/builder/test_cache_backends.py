"""Caches that others take steps from: in images, and in folders of the client."""

from __future__ import annotations

import subprocess

import pytest

from tests.docker_plugins import needs_plugins
from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, run_registry

pytestmark = needs_plugins


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
def test_image_from_a_registry_spares_its_steps(every_client: Project) -> None:
    every_client.write("FROM busybox\nCOPY f /\nRUN cat /f && date +%N >/t\n", f="shared")
    with run_registry() as registry:
        name = f"{registry.host}/shared"
        every_client.build("--cache-to", "type=inline", "-t", name)
        made = every_client.run(name, "cat /t")
        for words in (["push", name], ["rmi", name], ["builder", "prune", "-af"]):
            assert 0 == every_client.docker(*words).code

        again = every_client.build("--cache-from", name, "-t", name)

        kept = [kept for step, kept in again.steps().items() if "COPY" in step or "RUN" in step]
        assert [True, True] == kept
        assert made == every_client.run(name, "cat /t")
        every_client.docker("rmi", name)


def test_folder_of_the_client_has_the_steps_of_all_stages(every_client: Project) -> None:
    every_client.write(
        "FROM busybox AS made\nRUN date +%N >/t\nFROM busybox\nCOPY --from=made /t /\n"
    )
    folder = str(every_client.folder.parent / "käse")
    every_client.build("--cache-to", f"type=local,dest={folder},mode=max", "-t", "first")
    every_client.docker("builder", "prune", "-af")

    again = every_client.build("--cache-from", f"type=local,src={folder}", "-t", "second")

    kept = [kept for step, kept in again.steps().items() if "COPY" in step or "RUN" in step]
    assert [True, True] == kept
    assert every_client.run("first", "cat /t") == every_client.run("second", "cat /t")


def test_folder_keeps_its_cache_when_the_next_one_does_not_fit(project: Project) -> None:
    project.write("FROM busybox\nRUN date +%N >/t\n")
    folder = project.folder.parent / "cache"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", folder], check=True)
    try:
        project.build("--cache-to", f"type=local,dest={folder}")
        project.write("FROM busybox\nRUN date +%N >/t\nRUN head -c 3000000 /dev/urandom >/x\n")
        failed = project.docker("build", "--cache-to", f"type=local,dest={folder}", ".")
        project.docker("builder", "prune", "-af")
        project.write("FROM busybox\nRUN date +%N >/t\n")

        again = project.build("--cache-from", f"type=local,src={folder}")

        assert "no space left on device" in failed.err
        assert [True] == [kept for step, kept in again.steps().items() if "RUN" in step]
        assert [] == list((folder / "ingest").iterdir())
    finally:
        subprocess.run(["umount", folder], check=True)
