"""Cache import and export with the inline and local backends."""

from __future__ import annotations

import subprocess

import pytest

from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, run_registry
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
def test_inline_cache_of_a_pushed_image_is_imported(every_client: Project) -> None:
    every_client.write("FROM busybox\nCOPY f /\nRUN cat /f && date +%N >/t\n", f="shared")
    with run_registry() as registry:
        name = f"{registry.host}/shared"
        every_client.build("--cache-to", "type=inline", "-t", name)
        timestamp = every_client.run(name, "cat /t")
        for arguments in (["push", name], ["rmi", name], ["builder", "prune", "-af"]):
            assert every_client.docker(*arguments).code == 0

        again = every_client.build("--cache-from", name, "-t", name)

        cached = [
            cached for step, cached in again.steps().items() if "COPY" in step or "RUN" in step
        ]
        assert cached == [True, True]
        assert timestamp == every_client.run(name, "cat /t")
        every_client.docker("rmi", name)


def test_local_cache_in_max_mode_covers_all_stages(every_client: Project) -> None:
    every_client.write(
        "FROM busybox AS made\nRUN date +%N >/t\nFROM busybox\nCOPY --from=made /t /\n"
    )
    directory = str(every_client.directory.parent / "käse")
    every_client.build("--cache-to", f"type=local,dest={directory},mode=max", "-t", "first")
    every_client.docker("builder", "prune", "-af")

    again = every_client.build("--cache-from", f"type=local,src={directory}", "-t", "second")

    cached = [cached for step, cached in again.steps().items() if "COPY" in step or "RUN" in step]
    assert cached == [True, True]
    assert every_client.run("first", "cat /t") == every_client.run("second", "cat /t")


def test_local_cache_survives_an_export_that_fills_the_disk(project: Project) -> None:
    project.write("FROM busybox\nRUN date +%N >/t\n")
    directory = project.directory.parent / "cache"
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", directory], check=True)
    try:
        project.build("--cache-to", f"type=local,dest={directory}")
        project.write("FROM busybox\nRUN date +%N >/t\nRUN head -c 3000000 /dev/urandom >/x\n")
        failed = project.docker("build", "--cache-to", f"type=local,dest={directory}", ".")
        project.docker("builder", "prune", "-af")
        project.write("FROM busybox\nRUN date +%N >/t\n")

        again = project.build("--cache-from", f"type=local,src={directory}")

        assert "no space left on device" in failed.err
        assert [cached for step, cached in again.steps().items() if "RUN" in step] == [True]
        assert list((directory / "ingest").iterdir()) == []
    finally:
        subprocess.run(["umount", directory], check=True)
