"""Provenance and SBOM attestations, as the docker CLI requests them."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, RegistryServer, run_registry
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins
needs_registry = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")

# An SBOM generator that lists the top-level files of each file system that it scans.
GENERATOR = """FROM busybox
COPY --chmod=755 <<"EOF" /scan
#!/bin/sh
for tree in "$BUILDKIT_SCAN_SOURCE" ${BUILDKIT_SCAN_SOURCE_EXTRAS:+"$BUILDKIT_SCAN_SOURCE_EXTRAS"/*}
do
    files=$(cd "$tree" && for file in *; do printf '{"name":"%s"},' "$file"; done)
    printf '{"_type":"https://in-toto.io/Statement/v0.1","predicateType":"https://spdx.dev/Document",
        "subject":null,"predicate":{"spdxVersion":"SPDX-2.3","packages":[%s]}}' "${files%,}" \\
        >"$BUILDKIT_SCAN_DESTINATION/${tree##*/}.spdx.json"
done
EOF
CMD ["/scan"]
"""


def test_local_exporter_writes_attestations_next_to_the_files(every_client: Project) -> None:
    every_client.write(GENERATOR)
    every_client.build("-t", "generator")
    every_client.write(
        "FROM busybox AS tools\nARG BUILDKIT_SBOM_SCAN_STAGE=true\nRUN echo >/compiler\n"
        "FROM scratch\nCOPY --from=tools /compiler /result\n"
    )

    every_client.build(
        "--sbom=generator=generator", "--provenance=mode=max,version=v1", "-o", "out"
    )

    out = every_client.directory / "out"
    names = ["provenance.json", "result", "sbom-tools.spdx.json", "sbom.spdx.json"]
    assert names == sorted(path.name for path in out.iterdir())
    sbom = json.loads((out / "sbom.spdx.json").read_text())
    assert sbom["predicate"]["packages"] == [{"name": "result"}]
    assert [subject["name"] for subject in sbom["subject"]] == ["result"]
    assert (
        json.loads((out / names[0]).read_text())["predicateType"]
        == "https://slsa.dev/provenance/v1"
    )


@pytest.fixture
def registry() -> Iterator[RegistryServer]:
    """Yield an empty registry."""
    with run_registry() as registry:
        yield registry


@needs_registry
def test_pushed_image_includes_its_attestations(
    every_client: Project, registry: RegistryServer
) -> None:
    """Both `--push` and a later `docker push` send them; the default is minimal provenance."""
    every_client.write(GENERATOR)
    every_client.build("-t", "generator")
    every_client.write("FROM busybox\nARG WORD\nRUN echo $WORD >/f\n")
    pushed, stored, plain = (f"{registry.host}/{name}:1" for name in ("pushed", "kept", "plain"))
    flags = ["--sbom=generator=generator", "--provenance=mode=max", "--build-arg=WORD=hello"]

    every_client.build("-t", pushed, *flags, "--push", "--iidfile=pushed")
    every_client.build("-t", stored, *flags, "--iidfile=kept")
    every_client.docker("push", stored)
    every_client.build("-t", plain, "--build-arg=WORD=hello", "--push", "--iidfile=plain")

    for name in (pushed, stored):
        full, packages = fetch_attestations(every_client, name)
        assert full["invocation"]["parameters"]["args"]["build-arg:WORD"] == "hello"
        assert {"name": "f"} in packages["SPDX"]["packages"]
    minimal, _ = fetch_attestations(every_client, plain)
    assert "buildConfig" not in minimal
    assert minimal["materials"][0]["uri"].startswith("pkg:docker/busybox@latest")
    ids = {(every_client.directory / name).read_text() for name in ("pushed", "kept", "plain")}
    assert len(ids) == 1
    every_client.docker("image", "rm", pushed, stored, plain)
    assert every_client.run(pushed, "cat /f") == "hello\n"


def fetch_attestations(project: Project, image: str) -> tuple[Any, Any]:
    """Return the provenance and the SBOM of an image in a registry."""
    template = "--format=[{{json .Provenance}},{{json .SBOM}}]"
    printed = project.docker("buildx", "imagetools", "inspect", image, template)
    assert printed.code == 0, printed.err
    provenance, packages = json.loads(printed.out)
    return provenance["SLSA"], packages


def test_oci_archive_has_attestations_only_on_request(project: Project) -> None:
    project.write("FROM busybox\nRUN echo >/f\n")

    project.build("-o", "type=oci,dest=asked.tar", "--provenance=true")
    project.build("-o", "type=oci,dest=plain.tar")

    systems = {
        name: {
            manifest.get("platform", {}).get("os")
            for manifest in read_index_manifests(project.directory / name)
        }
        for name in ("asked.tar", "plain.tar")
    }
    assert systems == {"asked.tar": {"linux", "unknown"}, "plain.tar": set()}


def read_index_manifests(archive: Path) -> list[Any]:
    """Return the manifests in the image index of an archive, or [] for a single image."""
    with tarfile.open(archive) as tar:

        def read(name: str) -> Any:
            file = tar.extractfile(name)
            assert file is not None
            return json.load(file)

        [top] = read("index.json")["manifests"]
        return list(read("blobs/" + top["digest"].replace(":", "/")).get("manifests", []))


def test_history_and_metadata_file_list_the_build_materials(project: Project) -> None:
    """The buildx client must be able to decode the steps as BuildKit's."""
    project.write(
        "FROM busybox AS a\nRUN --mount=type=cache,target=/c echo >/f\n"
        "FROM scratch\nCOPY --from=a --chown=1:2 --exclude=*.c /f /\nCOPY <<EOF /g\n1\nEOF\n"
    )
    project.environment = {"BUILDX_METADATA_PROVENANCE": "max"}

    project.build("--metadata-file=facts.json")
    metadata = json.loads((project.directory / "facts.json").read_text())
    ref = metadata["buildx.build.ref"].rpartition("/")[2]
    inspection = project.docker("buildx", "history", "inspect", ref, "--format=json")

    materials = metadata["buildx.build.provenance"]["materials"]
    assert [material["uri"] for material in materials] == [
        "pkg:docker/busybox@latest?platform=linux%2Famd64"
    ]
    assert [material["uri"] for material in materials] == [
        material["URI"] for material in json.loads(inspection.out)["Materials"]
    ]
    attachment = project.docker(
        "buildx", "history", "inspect", "attachment", "--type=provenance", ref
    )
    assert "buildConfig" in json.loads(attachment.out), attachment.err
