"""Options of exporters, contexts and COPY, through buildx."""

from __future__ import annotations

import json
import tarfile
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from skep.registry.core.manifest import ACCEPTED_MANIFESTS
from tests.integration.node.builder.conftest import Project
from tests.integration.node.builder.servers import GitServer, run_git_daemon
from tests.integration.node.registry import RegistryServer
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins

DOCKERFILE = "FROM scratch\nCOPY Dockerfile /\n"


def fetch_manifest(
    registry: RegistryServer, name: str, reference: str = "latest"
) -> dict[str, Any]:
    """Return a manifest or an index of the registry."""
    url = f"http://{registry.host}/v2/{name}/manifests/{reference}"
    request = urllib.request.Request(url, headers={"Accept": ", ".join(ACCEPTED_MANIFESTS)})
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def test_push_accepts_any_boolean_and_warns_of_ignored_options(
    project: Project, registry: RegistryServer
) -> None:
    project.write(DOCKERFILE)

    printed = project.build("-o", f"type=image,name={registry.host}/one,push=1,compression=zstd")

    assert fetch_manifest(registry, "one")["schemaVersion"] == 2
    assert "option compression=zstd of the" in printed.err


def test_usual_options_get_no_warning(every_client: Project, registry: RegistryServer) -> None:
    every_client.write(DOCKERFILE)
    name = f"{registry.host}/usual"
    for options in (
        ["--push", "-t", name, "--cache-to", "type=inline", "--cache-from", name, "--pull"],
        ["--load", "--no-cache", "--network=none", "--cache-to", "type=local,dest=../cache"],
        ["-o", "../out", "--cache-from", "type=local,src=../cache", "--label", "a=b"],
        ["-o", "type=oci,dest=../oci.tar", "--shm-size=1m", "--add-host=a:10.0.0.1"],
    ):
        assert "warning" not in every_client.build(*options).err.lower()


@pytest.mark.parametrize("provenance", ["false", "true"])
def test_pushed_manifest_has_its_annotations(
    project: Project, registry: RegistryServer, provenance: str
) -> None:
    project.write(DOCKERFILE)
    name = f"annotated-{provenance}"

    project.build(
        "--push", "-t", f"{registry.host}/{name}", "--annotation=k=v", f"--provenance={provenance}"
    )

    manifest = fetch_manifest(registry, name)
    if provenance == "true":
        manifest = fetch_manifest(registry, name, manifest["manifests"][0]["digest"])
    assert manifest["annotations"] == {"k": "v"}


def test_stored_image_keeps_annotations_for_a_later_push(
    project: Project, registry: RegistryServer
) -> None:
    project.write(DOCKERFILE)
    name = f"{registry.host}/later"
    project.build("-o", f"type=image,name={name}", "--annotation=k=v", "--annotation=index:top=1")

    assert project.docker("push", name).code == 0

    index = fetch_manifest(registry, "later")
    assert index["annotations"] == {"top": "1"}
    assert fetch_manifest(registry, "later", index["manifests"][0]["digest"])["annotations"] == {
        "k": "v"
    }


def test_oci_archive_has_annotations_and_source_date_epoch(
    project: Project, tmp_path: Path
) -> None:
    project.write(DOCKERFILE)

    project.build("--annotation=k=v", "-o", "type=oci,dest=../a.tar,source-date-epoch=60")

    with tarfile.open(tmp_path / "a.tar") as tar:

        def blob(descriptor: dict[str, Any]) -> dict[str, Any]:
            return json.load(tar.extractfile(f"blobs/{descriptor['digest'].replace(':', '/')}"))

        manifest = blob(json.load(tar.extractfile("index.json"))["manifests"][0])
        assert manifest["annotations"] == {"k": "v"}
        assert blob(manifest["config"])["created"] == "1970-01-01T00:01:00.000000000Z"


def test_cache_is_exported_without_an_output(project: Project, tmp_path: Path) -> None:
    project.write(DOCKERFILE)

    project.build("-o", "type=cacheonly", "--cache-to", "type=local,dest=../cache")

    assert len(json.loads((tmp_path / "cache/index.json").read_text())["manifests"]) == 1


def test_named_context_has_its_own_dockerignore(every_client: Project) -> None:
    files = {"more__.dockerignore": "secret.env", "more__secret.env": "x", "more__f": ""}
    every_client.write("FROM scratch\nCOPY --from=more . /\n", **files)

    every_client.build("--build-context", "more=more", "-o", "out")

    copied = sorted(path.name for path in (every_client.directory / "out").iterdir())
    assert copied == [".dockerignore", "f"]


def test_copy_link_with_chown_leaves_parent_directories_owned_by_root(project: Project) -> None:
    project.write("FROM busybox\nCOPY --link --chown=1000:1000 --chmod=755 Dockerfile /etc/tool\n")

    project.build("-t", "linked")

    assert project.run("linked", "stat -c %u /etc /etc/tool") == "0\n1000\n"


def test_git_context_keeps_its_git_directory_on_request(project: Project, tmp_path: Path) -> None:
    with run_git_daemon(tmp_path) as port:
        server = GitServer(tmp_path, port)
        server.commit("r", {"Dockerfile": "FROM scratch\nCOPY . /\n"})

        project.build(
            "--build-arg=BUILDKIT_CONTEXT_KEEP_GIT_DIR=1", "-o", "out", context=f"{server.url}/r"
        )

    assert (project.directory / "out/.git/HEAD").is_file()


class EchoAuthorization(BaseHTTPRequestHandler):
    """Responds with the request's Authorization header."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.headers.get("Authorization", "").encode())


@pytest.mark.parametrize(("kind", "sent"), [("TOKEN", "Bearer word"), ("HEADER", "word")])
def test_add_sends_the_secret_for_its_host(project: Project, kind: str, sent: str) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), EchoAuthorization) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        project.write(f"FROM scratch\nADD http://127.0.0.1:{server.server_port}/f /\n", s="word\n")

        project.build("--secret", f"id=HTTP_AUTH_{kind}_127.0.0.1,src=s", "-o", "out")
        server.shutdown()

    assert (project.directory / "out/f").read_text() == sent


def test_compose_build_gets_no_warning(every_client: Project) -> None:
    every_client.write(DOCKERFILE, **{"compose.yaml": "services: {app: {build: .}}"})

    printed = every_client.docker("compose", "--progress=plain", "build")

    assert printed.code == 0, printed.err
    assert "not supported" not in printed.out + printed.err
