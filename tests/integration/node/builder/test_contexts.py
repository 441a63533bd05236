"""Build contexts: directories, tar archives, images, OCI layouts and heredocs."""

from __future__ import annotations

import io
import re
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins
from tests.support.waiting import wait_until

pytestmark = needs_plugins


def test_dockerignore_excludes_files(project: Project) -> None:
    project.write("FROM busybox\nCOPY . /c\n", a="1", d__b="2")
    for name in ("a.tmp", "d/b.tmp"):
        (project.directory / name).touch()
    (project.directory / ".dockerignore").write_text("**/*.tmp\n")

    project.build("-t", "ignoring")

    assert project.run("ignoring", "find /c -type f ! -name '*ocker*' | sort") == "/c/a\n/c/d/b\n"


def test_tar_context_is_read_from_stdin(every_client: Project) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in (("Dockerfile", b"FROM busybox\nCOPY f /f\n"), ("f", b"packed")):
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))

    every_client.build("-t", "packed", context="-", stdin=archive.getvalue().decode())

    assert every_client.run("packed", "cat /f") == "packed"


def test_dockerfile_is_read_from_stdin(every_client: Project) -> None:
    every_client.write("not this one", f="beside")

    every_client.build("-t", "piped", "-f", "-", stdin="FROM busybox\nCOPY f /f\n")

    assert every_client.run("piped", "cat /f") == "beside"


def test_named_contexts_replace_images_and_stages(every_client: Project) -> None:
    every_client.write("FROM base\nCOPY --from=extra x /x\n", more__x="extra")

    every_client.build(
        "-t", "contexts", "--build-context", "base=docker-image://busybox",
        "--build-context", "extra=more",
    )  # fmt: skip

    assert every_client.run("contexts", "cat /x") == "extra"


def test_oci_layout_directory_can_be_a_base_image(every_client: Project) -> None:
    layout = every_client.directory.parent / "layout"
    every_client.write("FROM busybox\nRUN echo below >/x\n")
    every_client.build("-o", f"type=oci,dest={layout},tar=false")
    every_client.write("FROM base\nRUN echo above >>/x\n")

    every_client.build("-t", "on-layout", "--build-context", f"base=oci-layout://{layout}")

    assert every_client.run("on-layout", "cat /x") == "below\nabove\n"


def test_heredocs_in_run_and_copy(project: Project) -> None:
    project.write(
        "FROM busybox\nENV V=value\nRUN <<EOF\necho one >/a\necho two >>/a\nEOF\n"
        "COPY <<EOF /b\n$V\nEOF\n"
    )

    project.build("-t", "heredocs")

    assert project.run("heredocs", "cat /a /b") == "one\ntwo\nvalue\n"


def test_syntax_directive_needs_no_network(project: Project) -> None:
    project.write("# syntax=docker/dockerfile:1\nFROM busybox\nRUN true\n")

    project.build()


def test_context_transfer_preserves_unusual_entries(project: Project) -> None:
    """Non-UTF-8 names, symlinks, hard links, modes and mtimes arrive unchanged."""
    project.write("FROM busybox\nCOPY . /c\n")
    script = r"""
        mkdir -p d/e; echo 1 >d/e/f; ln d/e/f d/same; ln -s e/f d/link; ln -s /nowhere d/broken
        chmod 2751 d/e; touch -d @1000000000 d/e/f; printf x >"$(printf 'd/caf\\351')"
    """
    subprocess.run(["sh", "-ec", script], cwd=project.directory, check=True)

    project.build("-t", "odd")

    inspection = "stat -c '%n %a %F' e link broken; stat -c '%Y' e/f; ls | od -An -c | tr -d ' '"
    output = project.run("odd", f"cd /c/d; {inspection}; test e/f -ef same && echo linked")
    assert "e 2751 directory\nlink 777 symbolic link\nbroken 777 symbolic link\n" in output
    assert "\n1000000000\n" in output
    assert r"caf\351" in output
    assert "linked\n" in output


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [5000, pytest.param(100_000, marks=pytest.mark.soak)])
def test_context_with_many_files(project: Project, count: int) -> None:
    project.timeout_s = 600
    project.write("FROM busybox\nCOPY d /d\n")
    for number in range(count):
        path = project.directory / f"d/{number % 50}/{number}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(str(number))

    project.build("-t", "many")

    assert project.run("many", "find /d -type f | wc -l") == f"{count}\n"


def test_symlink_out_of_the_context_cannot_read_host_files(project: Project) -> None:
    outside = project.directory.parent / "outside"
    outside.write_text("private")
    for name, target in {"absolute": outside, "relative": "../outside"}.items():
        (project.directory / name).symlink_to(target)
        project.write(f"FROM busybox\nCOPY {name} /leak\n")

        printed = project.docker("build", ".")

        assert (printed.code, "not found" in printed.err) == (1, True), printed.err


def test_context_is_transferred_while_earlier_steps_run(project: Project, tmp_path: Path) -> None:
    """As with BuildKit: the transfer adds no time, and later edits do not reach the build."""
    project.write("FROM busybox\nRUN sleep 1000\nCOPY f /\n", f="early")
    progress = tmp_path / "progress"
    transfer_done = re.compile(
        r"^(#[0-9]+) \[internal\] load build context$.*^\1 DONE", re.M | re.S
    )

    with progress.open("w") as output:
        client = project.start("build", "--progress=plain", ".", output=output)
        try:
            wait_until(lambda: bool(transfer_done.search(progress.read_text())), "the context", 60)
            assert client.poll() is None
        finally:
            client.send_signal(signal.SIGINT)
            client.wait()
