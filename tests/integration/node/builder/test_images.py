"""Build outputs: image ids, tags, metadata files and exporters."""

from __future__ import annotations

import json
import tarfile

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins


def test_buildx_ls_shows_a_running_builder(every_client: Project) -> None:
    printed = every_client.docker("buildx", "ls")

    assert "running" in printed.out
    assert "linux/" in printed.out


def test_quiet_build_prints_the_id(every_client: Project) -> None:
    every_client.write("FROM busybox\nCOPY f /f\nRUN cat /f /f >/g\n", f="text")

    built = every_client.docker("build", "-q", ".")

    assert every_client.run(built.out.strip(), "cat /g") == "texttext"


def test_all_tags_refer_to_the_same_image(every_client: Project) -> None:
    every_client.write("FROM busybox\nRUN true\n")

    every_client.build("-t", "named:1", "-t", "other")
    ids = every_client.docker("image", "inspect", "-f", "{{.Id}}", "named:1", "other:latest")

    assert len(set(ids.out.split())) == 1
    assert ids.code == 0


def test_iidfile_and_metadata_file_are_written(every_client: Project) -> None:
    every_client.write("FROM busybox\nRUN true\n")

    every_client.build("-t", "facts", "--iidfile", "id", "--metadata-file", "facts.json")

    image_id = every_client.docker("image", "inspect", "-f", "{{.Id}}", "facts").out.strip()
    metadata = json.loads((every_client.directory / "facts.json").read_text())
    assert image_id == (every_client.directory / "id").read_text()
    assert "containerimage.digest" in metadata


def test_local_and_tar_exporters_write_the_files(every_client: Project) -> None:
    every_client.write(
        "FROM busybox AS made\nRUN mkdir /d && echo text >/d/f && ln -s d/f /l && chmod 4750 /d/f\n"
        "FROM scratch\nCOPY --from=made /d /d\nCOPY --from=made /l /l\n"
    )

    every_client.build("-o", "out")
    every_client.build("-o", "type=tar,dest=out.tar")

    out = every_client.directory / "out"
    assert "text\n" == (out / "d/f").read_text() == (out / "l").read_text()
    assert (out / "d/f").stat().st_mode & 0o7777 == 0o4750
    with tarfile.open(every_client.directory / "out.tar") as archive:
        assert {name.strip("./") for name in archive.getnames()} - {""} == {"d", "d/f", "l"}


def test_cacheonly_build_creates_no_image(project: Project) -> None:
    project.write("FROM busybox\nRUN echo nothing\n")
    before = project.docker("image", "ls", "-aq").out

    project.build("-o", "type=cacheonly")

    assert before == project.docker("image", "ls", "-aq").out


def test_docker_exporter_archive_can_be_loaded(every_client: Project) -> None:
    every_client.write("FROM busybox\nRUN echo packed >/f\n")

    every_client.build("-o", "type=docker,dest=image.tar,name=packed:1")
    every_client.docker("load", "-i", "image.tar")

    assert every_client.run("packed:1", "cat /f") == "packed\n"


def test_archive_of_a_build_on_a_compressed_base_has_only_gzip_layers(project: Project) -> None:
    project.write("FROM scratch\nCOPY base /\n", base="in a compressed layer")
    project.build("-o", "type=docker,dest=base.tar,name=gzipped:1,compression=gzip")
    project.docker("load", "-i", "base.tar")
    project.write("FROM gzipped:1\nCOPY top /\n", top="in a new layer")

    project.build("-o", "type=docker,dest=image.tar")

    with tarfile.open(project.directory / "image.tar") as archive:
        layers = json.load(archive.extractfile("manifest.json"))[0]["Layers"]
        assert [archive.extractfile(name).read(2) for name in layers] == [b"\x1f\x8b"] * 2


def test_one_build_runs_several_exporters(every_client: Project) -> None:
    every_client.write("FROM busybox\nRUN echo seen >/f\n")

    every_client.build(
        "-o", "type=tar,dest=all.tar", "-o", "type=local,dest=out", "-o", "type=image,name=several"
    )

    assert (every_client.directory / "all.tar").exists()
    assert (every_client.directory / "out/f").read_text() == "seen\n"
    assert every_client.run("several", "cat /f") == "seen\n"
