"""Remote bake files and Dockerfiles, which the client fetches through the daemon."""

from __future__ import annotations

import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.integration.node.builder.conftest import Project
from tests.integration.node.builder.servers import GitServer, run_git_daemon
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins

BAKE = """
group "default" { targets = ["top", "below"] }
target "top" { tags = ["top"] }
target "below" {
  context = "sub"
  contexts = { other = "sub" }
  tags = ["below"]
}
"""
DOCKERFILE = "FROM busybox\nCOPY f /f\n"


def test_bake_reads_its_file_and_contexts_from_a_git_repository(
    every_client: Project, tmp_path: Path
) -> None:
    with run_git_daemon(tmp_path) as port:
        server = GitServer(tmp_path, port)
        other = "COPY --from=other f /other\n"
        files = {"f": "top", "sub/f": "below", "sub/Dockerfile": DOCKERFILE + other}
        server.commit("r", {"docker-bake.hcl": BAKE, "Dockerfile": DOCKERFILE, **files})

        printed = every_client.docker("buildx", "bake", f"{server.url}/r")

    assert printed.code == 0, printed.err
    assert every_client.run("top", "cat /f") == "top"
    assert every_client.run("below", "cat /f") == "below"


def test_dockerfile_is_fetched_from_a_url(every_client: Project, tmp_path: Path) -> None:
    every_client.write("FROM nothing", f="here")
    (tmp_path / "other.file").write_text(DOCKERFILE)
    handler = partial(SimpleHTTPRequestHandler, directory=str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"

        every_client.build("-t", "addressed", "-f", f"{url}/other.file")
        missing = every_client.docker("build", "-f", f"{url}/missing", ".")
        server.shutdown()

    assert every_client.run("addressed", "cat /f") == "here"
    assert "404 Not Found" in missing.err
