"""Provenance and lists of packages, as docker's clients ask for them."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.docker_plugins import needs_plugins
from tests.integration.node.builder.conftest import Project
from tests.integration.node.registry import BINARY, RegistryServer, run_registry

pytestmark = needs_plugins
needs_registry = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")

# A generator that lists the files in the top directory of each tree that it is shown.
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


def test_attestations_lie_beside_the_files(every_client: Project) -> None:
    every_client.write(GENERATOR)
    every_client.build("-t", "generator")
    every_client.write(
        "FROM busybox AS tools\nARG BUILDKIT_SBOM_SCAN_STAGE=true\nRUN echo >/compiler\n"
        "FROM scratch\nCOPY --from=tools /compiler /result\n"
    )

    every_client.build(
        "--sbom=generator=generator", "--provenance=mode=max,version=v1", "-o", "out"
    )

    out = every_client.folder / "out"
    names = ["provenance.json", "result", "sbom-tools.spdx.json", "sbom.spdx.json"]
    assert names == sorted(each.name for each in out.iterdir())
    listed = json.loads((out / "sbom.spdx.json").read_text())
    assert [{"name": "result"}] == listed["predicate"]["packages"]
    assert ["result"] == [each["name"] for each in listed["subject"]]
    assert (
        "https://slsa.dev/provenance/v1"
        == json.loads((out / names[0]).read_text())["predicateType"]
    )


@pytest.fixture
def registry() -> Iterator[RegistryServer]:
    """Lend an empty registry."""
    with run_registry() as registry:
        yield registry


@needs_registry
def test_pushed_image_brings_its_attestations(
    every_client: Project, registry: RegistryServer
) -> None:
    """Those that a user asked for, at once or when a local image is pushed; else a small one."""
    every_client.write(GENERATOR)
    every_client.build("-t", "generator")
    every_client.write("FROM busybox\nARG WORD\nRUN echo $WORD >/f\n")
    pushed, kept, plain = (f"{registry.host}/{name}:1" for name in ("pushed", "kept", "plain"))
    wanted = ["--sbom=generator=generator", "--provenance=mode=max", "--build-arg=WORD=hello"]

    every_client.build("-t", pushed, *wanted, "--push", "--iidfile=pushed")
    every_client.build("-t", kept, *wanted, "--iidfile=kept")
    every_client.docker("push", kept)
    every_client.build("-t", plain, "--build-arg=WORD=hello", "--push", "--iidfile=plain")

    for name in (pushed, kept):
        full, packages = told(every_client, name)
        assert "hello" == full["invocation"]["parameters"]["args"]["build-arg:WORD"]
        assert {"name": "f"} in packages["SPDX"]["packages"]
    small, _ = told(every_client, plain)
    assert "buildConfig" not in small
    assert small["materials"][0]["uri"].startswith("pkg:docker/busybox@latest")
    ids = {(every_client.folder / name).read_text() for name in ("pushed", "kept", "plain")}
    assert 1 == len(ids)
    every_client.docker("image", "rm", pushed, kept, plain)
    assert "hello\n" == every_client.run(pushed, "cat /f")


def told(project: Project, image: str) -> tuple[Any, Any]:
    """Return the provenance and the list of packages that a registry has beside an image."""
    form = "--format=[{{json .Provenance}},{{json .SBOM}}]"
    printed = project.docker("buildx", "imagetools", "inspect", image, form)
    assert printed.code == 0, printed.err
    provenance, packages = json.loads(printed.out)
    return provenance["SLSA"], packages


def test_archive_has_what_was_asked_for(project: Project) -> None:
    project.write("FROM busybox\nRUN echo >/f\n")

    project.build("-o", "type=oci,dest=asked.tar", "--provenance=true")
    project.build("-o", "type=oci,dest=plain.tar")

    kinds = {
        name: {each.get("platform", {}).get("os") for each in listed(project.folder / name)}
        for name in ("asked.tar", "plain.tar")
    }
    assert {"asked.tar": {"linux", "unknown"}, "plain.tar": set()} == kinds


def listed(archive: Path) -> list[Any]:
    """Return what the index lists that an archive holds; [] for a plain image."""
    with tarfile.open(archive) as tar:

        def read(name: str) -> Any:
            file = tar.extractfile(name)
            assert file is not None
            return json.load(file)

        [top] = read("index.json")["manifests"]
        return list(read("blobs/" + top["digest"].replace(":", "/")).get("manifests", []))


def test_past_build_tells_what_it_was_made_from(project: Project) -> None:
    """By `history`, and in the metadata file; buildx reads the steps as those of BuildKit."""
    project.write(
        "FROM busybox AS a\nRUN --mount=type=cache,target=/c echo >/f\n"
        "FROM scratch\nCOPY --from=a --chown=1:2 --exclude=*.c /f /\nCOPY <<EOF /g\n1\nEOF\n"
    )
    project.environment = {"BUILDX_METADATA_PROVENANCE": "max"}

    project.build("--metadata-file=facts.json")
    facts = json.loads((project.folder / "facts.json").read_text())
    ref = facts["buildx.build.ref"].rpartition("/")[2]
    shown = project.docker("buildx", "history", "inspect", ref, "--format=json")

    materials = facts["buildx.build.provenance"]["materials"]
    assert ["pkg:docker/busybox@latest?platform=linux%2Famd64"] == [
        each["uri"] for each in materials
    ]
    assert [each["uri"] for each in materials] == [
        each["URI"] for each in json.loads(shown.out)["Materials"]
    ]
    attached = project.docker(
        "buildx", "history", "inspect", "attachment", "--type=provenance", ref
    )
    assert "buildConfig" in json.loads(attached.out), attached.err
