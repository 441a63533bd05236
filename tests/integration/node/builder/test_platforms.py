"""Builds for several platforms at once, as docker's clients ask for them."""

from __future__ import annotations

import json
import os
import tarfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from engine.adapters.mounts import detach
from process.linux import mount
from tests.docker_plugins import needs_plugins
from tests.integration.node.builder.conftest import Project
from tests.integration.node.images import BUSYBOX, ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import BINARY, RegistryServer, run_registry

pytestmark = needs_plugins

# Compiled on this machine for each platform: needs no emulator.
CROSS = """FROM --platform=$BUILDPLATFORM busybox AS compiler
ARG TARGETARCH
RUN mkdir /out && echo "for $TARGETARCH" >/out/program
FROM scratch
COPY --from=compiler /out /
CMD ["/program"]
"""
BOTH = ("--platform", "linux/amd64,linux/arm64")


@pytest.fixture(scope="module")
def registry() -> Iterator[RegistryServer]:
    """Lend a registry."""
    if BINARY is None:
        pytest.skip("needs docker-registry")
    with run_registry() as server:
        yield server


def architecture(project: Project, *arguments: str) -> str:
    """Return the architecture of an image."""
    shown = project.docker("image", "inspect", "--format={{.Architecture}}", *arguments)
    return shown.out.strip()


def test_an_image_for_each_platform_is_built_and_pushed(
    every_client: Project, registry: RegistryServer
) -> None:
    name = f"{registry.host}/both:{every_client.config.name.lower()}"
    every_client.write(CROSS)

    every_client.build(*BOTH, "-t", name, "--push", "--metadata-file=m", "--iidfile=i")

    told = json.loads((every_client.folder / "m").read_text())
    with urllib.request.urlopen(
        urllib.request.Request(
            f"http://{registry.host}/v2/both/manifests/{told['containerimage.digest']}",
            headers={"Accept": "application/vnd.oci.image.index.v1+json"},
        ),
        timeout=10,
    ) as answer:
        index = json.load(answer)
    listed = [each["platform"]["architecture"] for each in index["manifests"]]
    assert ["amd64", "arm64", "unknown", "unknown"] == listed  # the last two are provenance
    assert "amd64" == architecture(every_client, (every_client.folder / "i").read_text())
    every_client.docker("rmi", name)
    for platform in ("arm64", "amd64"):
        pulled = every_client.docker("pull", "--platform", f"linux/{platform}", name)
        assert pulled.code == 0, pulled.err
        assert platform == architecture(every_client, name)
    every_client.docker("rmi", name)


def test_a_name_has_all_platforms_here(every_client: Project) -> None:
    every_client.write(CROSS)

    every_client.build(*BOTH, "-t", "local", "--metadata-file=m", "--load")

    told = json.loads((every_client.folder / "m").read_text())
    listed = every_client.docker("images", "-q", "--no-trunc").out.splitlines()
    created = every_client.docker("create", "--platform=linux/arm64", "local")
    shown = every_client.docker("inspect", "--format={{.Image}}", created.out.strip()).out.strip()
    assert (0, "") == (created.code, created.err)
    assert "amd64" == architecture(every_client, told["containerimage.digest"])
    assert "arm64" == architecture(every_client, shown)
    assert "amd64" == architecture(every_client, "local")
    assert shown not in listed
    every_client.docker("rm", created.out.strip())
    assert "Deleted: " + shown in every_client.docker("rmi", "local").out


def test_files_and_archives_have_all_platforms(every_client: Project) -> None:
    every_client.write(CROSS)
    out = every_client.folder / "out"

    every_client.build(*BOTH, "-o", "out")
    every_client.build(*BOTH, "-o", "type=tar,dest=files.tar")
    every_client.build(*BOTH, "-o", "type=oci,dest=image.tar,name=both")
    clash = every_client.docker(
        "build", *BOTH, "-o", "type=local,dest=one,platform-split=false", "."
    )

    assert {"linux_amd64": "for amd64\n", "linux_arm64": "for arm64\n"} == {
        each.name: (each / "program").read_text() for each in out.iterdir()
    }
    with tarfile.open(every_client.folder / "files.tar") as tar:
        names = {each.name for each in tar if each.isfile()}
    assert {"linux_amd64/program", "linux_arm64/program"} == names
    with tarfile.open(every_client.folder / "image.tar") as tar:
        file = tar.extractfile("index.json")
        assert file is not None
        assert ["application/vnd.oci.image.index.v1+json"] == [
            each["mediaType"] for each in json.load(file)["manifests"]
        ]
    assert "cannot overwrite program from linux/amd64 with linux/arm64" in clash.err


def test_bases_of_all_platforms_share_their_name(
    every_client: Project, registry: RegistryServer
) -> None:
    """The image that this machine runs keeps it, whatever builds need beside that."""
    name = f"{registry.host}/base:{every_client.config.name.lower()}"
    repository, _, tag = name.removeprefix(f"{registry.host}/").partition(":")
    bases = {
        each: registry.push(repository, each, [marked(each)], architecture=each)
        for each in ("arm64", "amd64")
    }
    registry.push_index(repository, tag, bases)
    every_client.write(f"FROM {name}\nCOPY Dockerfile /\n")

    every_client.build("--platform", "linux/arm64", "-o", "arm64")
    every_client.build(*BOTH, "-o", "both")

    assert (every_client.folder / "both/linux_arm64/arm64").exists()
    assert (every_client.folder / "both/linux_amd64/amd64").exists()
    assert "amd64" == architecture(every_client, name)
    assert "arm64" == architecture(every_client, "--platform=linux/arm64", name)
    assert 2 == every_client.docker("rmi", name).out.count("Deleted: ")


def marked(name: str) -> bytes:
    """Return a layer with a file of this name."""
    return make_layer([ImageFile(name, name.encode())])


# A program for arm64, which bytes without a meaning in its header tell from all others.
FOREIGN = bytes.fromhex("7f454c4602010100") + b"skeptest" + bytes.fromhex("0200b70001000000")


@contextmanager
def handler(folder: Path) -> Iterator[None]:
    """Have the kernel give that program's work to busybox, which goes by the program's name."""
    folder.mkdir()
    try:
        mount("skep-test", folder, "binfmt_misc", 0, "")
    except OSError as error:
        pytest.skip(f"binfmt_misc cannot be mounted: {error}")
    name = f"skep-test-{os.getpid()}"
    magic = "".join(f"\\x{byte:02x}" for byte in FOREIGN[:20])
    try:
        (folder / "register").write_text(f":{name}:M::{magic}::{BUSYBOX}:F")
        yield
    finally:
        if (folder / name).exists():
            (folder / name).write_text("-1")
        detach(folder)


def test_commands_of_other_processors_need_a_handler(project: Project, tmp_path: Path) -> None:
    """Without one a sentence says so, and what installs one; with one they run."""
    shell = make_layer([ImageFile("bin/sh", FOREIGN.ljust(128, b"\0"))], directories=("tmp",))
    archive = docker_archive([ImageSpec(["foreign:1"], [shell], architecture="arm64")])
    (project.folder / "a.tar").write_bytes(archive)
    assert 0 == project.docker("load", "-i", "a.tar").code
    project.write("FROM foreign:1\nRUN echo runs for $(echo arm64)\n")
    arm64 = "--platform=linux/arm64"

    refused = project.docker("build", arm64, ".")
    with handler(tmp_path / "binfmt"):
        printed = project.build(arm64, "-t", "foreign:2")

    assert (
        "/bin/sh is a program for linux/arm64, which this machine does not run: install a handler, "
        "with `apt-get install qemu-user-static`"
    ) in refused.err
    assert " runs for arm64\n" in printed.err
    warned = project.docker("create", "foreign:2").err
    assert "platform (linux/arm64) does not match the detected host platform" in warned
