"""Programs that read saved images: crane, syft and dive."""

from __future__ import annotations

import json

import pytest

from tests.clients.machine import IMAGE, REGISTRY, Machine
from tests.integration.node.images import ImageFile, make_layer

PACKAGES = "P:sample\nV:1.2-r0\nA:noarch\n\n"  # the database of Alpine's package manager


@pytest.fixture(params=["built on pulled", "pulled on built"])
def mixed_image(request: pytest.FixtureRequest, machine: Machine) -> str:
    """Provide an image that has a compressed layer and a plain one, in either order."""
    database = "lib/apk/db/installed"
    if request.param == "built on pulled":
        machine.write("installed", PACKAGES)
        machine.write("Dockerfile", f"FROM {IMAGE}\nCOPY installed /{database}\n")
        machine.docker("build", "-t", "app", str(machine.home))
        return "app"
    base, name = f"{REGISTRY}/base", f"{REGISTRY}/app"
    machine.docker("import", "-", base, stdin=make_layer([ImageFile("base", b"base")]))
    machine.docker("push", base)
    (machine.home / "top.tar").write_bytes(make_layer([ImageFile(database, PACKAGES.encode())]))
    machine.run("crane", "append", "-b", base, "-f", "top.tar", "-t", name)
    machine.docker("pull", name)
    return name


def assert_pushes_valid_image(machine: Machine, archive: str) -> None:
    copy = f"{REGISTRY}/copy"
    machine.run("crane", "push", archive, copy)
    machine.run("crane", "validate", "--remote", copy)
    machine.docker("pull", copy)


def test_crane_pushes_a_valid_image_from_docker_save(machine: Machine, mixed_image: str) -> None:
    machine.run("docker", "save", "-o", "app.tar", mixed_image)

    assert_pushes_valid_image(machine, "app.tar")


def test_crane_pushes_a_valid_image_from_a_builds_archive(machine: Machine) -> None:
    machine.write("context/Dockerfile", f"FROM {IMAGE}\nRUN echo built >/built\n")
    machine.run("docker", "build", "-o", "type=docker,dest=app.tar,name=app", "context")

    assert_pushes_valid_image(machine, "app.tar")


@pytest.mark.parametrize("form", ["tarball", "legacy"])
def test_cranes_archive_loads_and_runs(machine: Machine, form: str) -> None:
    machine.run("crane", "pull", f"--format={form}", IMAGE, "image.tar")

    machine.run("docker", "load", "-i", "image.tar")

    assert machine.docker("run", "--pull=never", IMAGE, "echo", "loaded") == "loaded"


def test_syft_lists_the_packages_of_an_image(machine: Machine, mixed_image: str) -> None:
    report = json.loads(machine.run("syft", "-o", "json", f"docker:{mixed_image}"))

    assert ("sample", "1.2-r0") in [(item["name"], item["version"]) for item in report["artifacts"]]


def test_dive_reads_every_layer(machine: Machine, mixed_image: str) -> None:
    machine.run("dive", "--json", "report.json", mixed_image)

    assert len(json.loads((machine.home / "report.json").read_text())["layer"]) == 2
