"""Multi-platform builds through the docker CLI."""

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
from skep.process.linux import mount
from tests.integration.node.builder.conftest import Project
from tests.integration.node.images import BUSYBOX, ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import RegistryServer
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins

# Cross-compiles on the build platform, so it needs no emulator.
CROSS = """FROM --platform=$BUILDPLATFORM busybox AS compiler
ARG TARGETARCH
RUN mkdir /out && echo "for $TARGETARCH" >/out/program
FROM scratch
COPY --from=compiler /out /
CMD ["/program"]
"""
BOTH_PLATFORMS = ("--platform", "linux/amd64,linux/arm64")


def architecture_of(project: Project, *arguments: str) -> str:
    """Return the architecture of an image."""
    inspection = project.docker("image", "inspect", "--format={{.Architecture}}", *arguments)
    return inspection.out.strip()


def test_multi_platform_image_is_built_and_pushed(
    every_client: Project, registry: RegistryServer
) -> None:
    name = f"{registry.host}/both:{every_client.config.name.lower()}"
    every_client.write(CROSS)

    every_client.build(*BOTH_PLATFORMS, "-t", name, "--push", "--metadata-file=m", "--iidfile=i")

    metadata = json.loads((every_client.directory / "m").read_text())
    with urllib.request.urlopen(
        urllib.request.Request(
            f"http://{registry.host}/v2/both/manifests/{metadata['containerimage.digest']}",
            headers={"Accept": "application/vnd.oci.image.index.v1+json"},
        ),
        timeout=10,
    ) as response:
        index = json.load(response)
    architectures = [manifest["platform"]["architecture"] for manifest in index["manifests"]]
    assert architectures == ["amd64", "arm64", "unknown", "unknown"]  # the last two are provenance
    assert architecture_of(every_client, (every_client.directory / "i").read_text()) == "amd64"
    every_client.docker("rmi", name)
    for platform in ("arm64", "amd64"):
        pulled = every_client.docker("pull", "--platform", f"linux/{platform}", name)
        assert pulled.code == 0, pulled.err
        assert platform == architecture_of(every_client, name)
    every_client.docker("rmi", name)


def test_local_tag_holds_all_platforms(every_client: Project) -> None:
    every_client.write(CROSS)

    every_client.build(*BOTH_PLATFORMS, "-t", "local", "--metadata-file=m", "--load")

    metadata = json.loads((every_client.directory / "m").read_text())
    image_ids = every_client.docker("images", "-q", "--no-trunc").out.splitlines()
    created = every_client.docker("create", "--platform=linux/arm64", "local")
    image_id = every_client.docker(
        "inspect", "--format={{.Image}}", created.out.strip()
    ).out.strip()
    assert (created.code, created.err) == (0, "")
    assert architecture_of(every_client, metadata["containerimage.digest"]) == "amd64"
    assert architecture_of(every_client, image_id) == "arm64"
    assert architecture_of(every_client, "local") == "amd64"
    assert image_id not in image_ids
    every_client.docker("rm", created.out.strip())
    assert "Deleted: " + image_id in every_client.docker("rmi", "local").out


def test_local_tar_and_oci_exporters_include_all_platforms(every_client: Project) -> None:
    every_client.write(CROSS)
    out = every_client.directory / "out"

    every_client.build(*BOTH_PLATFORMS, "-o", "out")
    every_client.build(*BOTH_PLATFORMS, "-o", "type=tar,dest=files.tar")
    every_client.build(*BOTH_PLATFORMS, "-o", "type=oci,dest=image.tar,name=both")
    clash = every_client.docker(
        "build", *BOTH_PLATFORMS, "-o", "type=local,dest=one,platform-split=false", "."
    )

    assert {path.name: (path / "program").read_text() for path in out.iterdir()} == {
        "linux_amd64": "for amd64\n",
        "linux_arm64": "for arm64\n",
    }
    with tarfile.open(every_client.directory / "files.tar") as tar:
        names = {member.name for member in tar if member.isfile()}
    assert names == {"linux_amd64/program", "linux_arm64/program"}
    with tarfile.open(every_client.directory / "image.tar") as tar:
        file = tar.extractfile("index.json")
        assert file is not None
        assert [manifest["mediaType"] for manifest in json.load(file)["manifests"]] == [
            "application/vnd.oci.image.index.v1+json"
        ]
    assert "cannot overwrite program from linux/amd64 with linux/arm64" in clash.err


def test_base_images_of_all_platforms_share_one_tag(
    every_client: Project, registry: RegistryServer
) -> None:
    """The tag resolves to the native image, whichever other platforms builds pull."""
    name = f"{registry.host}/base:{every_client.config.name.lower()}"
    repository, _, tag = name.removeprefix(f"{registry.host}/").partition(":")
    bases = {
        arch: registry.push(repository, arch, [make_marker_layer(arch)], architecture=arch)
        for arch in ("arm64", "amd64")
    }
    registry.push_index(repository, tag, bases)
    every_client.write(f"FROM {name}\nCOPY Dockerfile /\n")

    every_client.build("--platform", "linux/arm64", "-o", "arm64")
    every_client.build(*BOTH_PLATFORMS, "-o", "both")

    assert (every_client.directory / "both/linux_arm64/arm64").exists()
    assert (every_client.directory / "both/linux_amd64/amd64").exists()
    assert architecture_of(every_client, name) == "amd64"
    assert architecture_of(every_client, "--platform=linux/arm64", name) == "arm64"
    assert every_client.docker("rmi", name).out.count("Deleted: ") == 2


def make_marker_layer(name: str) -> bytes:
    """Return a layer with a file of this name."""
    return make_layer([ImageFile(name, name.encode())])


# An arm64 ELF header. Its padding bytes distinguish it from every real binary.
FOREIGN = bytes.fromhex("7f454c4602010100") + b"skeptest" + bytes.fromhex("0200b70001000000")


@contextmanager
def register_binfmt_handler(directory: Path) -> Iterator[None]:
    """Register busybox as the binfmt_misc handler for FOREIGN; it picks the applet by name."""
    directory.mkdir()
    try:
        mount("skep-test", directory, "binfmt_misc", 0, "")
    except OSError as error:
        pytest.skip(f"binfmt_misc cannot be mounted: {error}")
    name = f"skep-test-{os.getpid()}"
    magic = "".join(f"\\x{byte:02x}" for byte in FOREIGN[:20])
    try:
        (directory / "register").write_text(f":{name}:M::{magic}::{BUSYBOX}:F")
        yield
    finally:
        if (directory / name).exists():
            (directory / name).write_text("-1")
        detach(directory)


def test_run_for_a_foreign_architecture_needs_a_binfmt_handler(
    project: Project, tmp_path: Path
) -> None:
    """Without a handler, the error says how to install one."""
    shell = make_layer([ImageFile("bin/sh", FOREIGN.ljust(128, b"\0"))], directories=("tmp",))
    archive = docker_archive([ImageSpec(["foreign:1"], [shell], architecture="arm64")])
    (project.directory / "a.tar").write_bytes(archive)
    assert project.docker("load", "-i", "a.tar").code == 0
    project.write("FROM foreign:1\nRUN echo runs for $(echo arm64)\n")
    arm64 = "--platform=linux/arm64"

    refused = project.docker("build", arm64, ".")
    with register_binfmt_handler(tmp_path / "binfmt"):
        printed = project.build(arm64, "-t", "foreign:2")

    assert (
        "/bin/sh is built for linux/arm64, which this host cannot execute: install a handler, "
        "with `apt-get install qemu-user-static`"
    ) in refused.err
    assert " runs for arm64\n" in printed.err
    warning = project.docker("create", "foreign:2").err
    assert "platform (linux/arm64) does not match the detected host platform" in warning
