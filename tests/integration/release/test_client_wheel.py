"""The wheel skep-client, in an environment that has only its own libraries."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tarfile
import zipfile

import pytest

from skep.client.bundle.vocabulary import format_word_pairs
from skep.client.command_table import ENTRIES
from skep.process.version import describe_checkout, installed_version
from tests.integration.node.conftest import new_node, with_busybox
from tests.manual.pages import ROOT, example
from tests.manual.workflows import Event, list_jobs
from tests.support.client_wheel import LIBRARIES, build_wheel, create_empty_environment, hash_file
from tests.support.release import DOCUMENTED_ADDRESS, serve
from tests.support.source_packages import check_installed_dashboard

SIZE_LIMIT_BYTES = 15_000_000
VERSION = installed_version()


def run(*command, cwd="/", **variables):
    return subprocess.run(
        command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, check=False
    )


def check(*command, **options):
    result = run(*command, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """Return an environment in which pip has installed the wheel with its declared libraries."""
    programs = create_empty_environment(tmp_path_factory.mktemp("client"))
    check(programs / "pip", "install", build_wheel())
    return programs.parent


@pytest.fixture(scope="module")
def site(home):
    return next(home.glob("lib/*/site-packages"))


def test_wheel_has_only_the_name_skep_and_no_data_files():
    with zipfile.ZipFile(build_wheel()) as wheel:
        top_level = {name.partition("/")[0] for name in wheel.namelist()}

    assert top_level == {"skep", f"skep_client-{VERSION}.dist-info"}


def test_installation_has_four_libraries_and_is_under_15_mb(home, site):
    names = {path.name.partition("-")[0].lower() for path in site.glob("*.dist-info")}
    size_bytes = int(check("du", "-sb", home).split()[0])

    assert names == {"skep_client", *LIBRARIES}
    assert list(site.glob("skep/client/__pycache__/main.*.pyc")) != []  # they count too
    assert size_bytes < SIZE_LIMIT_BYTES


def test_every_module_imports(home, site):
    files = [file.relative_to(site).with_suffix("") for file in site.glob("skep/**/*.py")]
    # The member's program runs in PostgreSQL's image, which the client only builds.
    modules = [".".join(file.parts) for file in files if file.parent.name != "postgres_member"]
    client = {file.relative_to(ROOT).with_suffix("") for file in ROOT.glob("skep/client/**/*.py")}

    check(home / "bin/python", "-c", "".join(f"import {module}\n" for module in modules))

    assert client - set(files) == set()


def test_every_command_has_its_help_or_says_that_it_needs_a_node(home):
    code = """
import contextlib, io, json
from skep.client.command_table import ENTRIES
from skep.client.main import main
results = {}
for name in ENTRIES:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()) as e:
        results[name] = [main(["help", *name.split()]), "only the client" in e.getvalue()]
print(json.dumps(results))
"""
    results = json.loads(check(home / "bin/python", "-c", code))

    assert results == {
        name: [1, True] if entry.needs_linux else [0, False] for name, entry in ENTRIES.items()
    }


def test_node_command_says_what_to_install_beside_a_projects_own_agent(home, tmp_path):
    (tmp_path / "agent").mkdir()
    (tmp_path / "agent/__init__.py").write_text("raise SystemExit('imported')")

    result = run(home / "bin/python", "-m", "skep", "daemon", cwd=tmp_path)

    assert (result.returncode, result.stderr) == (
        1,
        "skep daemon: this command needs the whole of Skep, and skep-client has only the client: "
        "run it on a node, or install the wheel skep-engine instead\n",
    )


def test_version_names_the_commit(home):
    output = check(home / "bin/skep", "--version")

    assert output == f"Skep version {VERSION}, build {describe_checkout(ROOT)}\n"
    assert check("git", "rev-parse", "HEAD", cwd=ROOT)[:7] in output


def test_wheel_has_the_dashboard_the_recipes_and_the_members_image(site):
    files = [*ROOT.glob("skep/api/recipes/*.toml"), *ROOT.glob("skep/postgres_member/**/*")]
    names = [f.relative_to(ROOT) for f in files if "__pycache__" not in f.parts]

    check_installed_dashboard(site / "skep/dashboard")
    assert [name for name in names if not (site / name).exists()] == []


def test_bundle_keeps_the_words_of_the_nodes_messages(home):
    code = "from skep.client.bundle.vocabulary import *; print(format_word_pairs(), end='')"

    assert json.loads(check(home / "bin/python", "-c", code)) == json.loads(format_word_pairs())


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.timeout(300)
def test_client_deploys_from_source_and_examines_a_real_node(home, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY *.txt /\nSTOPSIGNAL KILL\n")
    (tmp_path / "greeting.txt").write_text("hello\n")
    web = {"build": ".", "command": ["sleep", "infinity"]}
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "app", "services": {"web": web}}))

    with with_busybox(new_node()) as node:
        node.docker("swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1")

        def skep(*words):
            return run(home / "bin/skep", *words, cwd=tmp_path, DOCKER_HOST=node.url)

        deploy = skep("deploy")
        assert deploy.returncode == 0, deploy.stdout + deploy.stderr
        assert skep("exec", "web", "cat", "/greeting.txt").stdout == "hello\n"
        doctor = skep("doctor")
        assert "checked only by `skep doctor` on the node" in doctor.stderr
        assert "the check failed" not in doctor.stdout + doctor.stderr
        assert skep("doctor", "--bundle", "report.tar.gz").returncode == 0
        assert skep("stack", "rm", "app").returncode == 0

    with tarfile.open(tmp_path / "report.tar.gz") as bundle:
        assert any(name.endswith("index.json") for name in bundle.getnames())


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    dist = tmp_path_factory.mktemp("dist")
    (dist / VERSION).mkdir()
    shutil.copy(build_wheel(), dist / VERSION)
    with serve(dist) as address:
        yield address


def read_installation(source):
    """Return the commands that install the client, with the manual's address and YOUR_HASH."""
    if source == "guide":
        return example("ci.md", "install")
    [job] = list_jobs(source, Event("push", "main"))
    settings = [f"{name}={job.variables[name]}" for name in ("SKEP_WHEEL", "SKEP_SHA256")]
    return "\n".join(settings + [line for line in job.commands if line.startswith("pip ")])


@pytest.mark.parametrize("source", ["guide", "github", "gitlab"])
def test_ci_installs_the_client_only_with_its_hash(source, address, tmp_path):
    programs = create_empty_environment(tmp_path)
    script = read_installation(source).replace(DOCUMENTED_ADDRESS, address)

    def install(digest):
        commands = script.replace("YOUR_HASH", digest)
        return run("bash", "-ec", commands, PATH=f"{programs}:{os.environ['PATH']}")

    assert "DO NOT MATCH THE HASHES" in install("0" * 64).stderr
    assert [install(digest).returncode for digest in ("YOUR_HASH", "")] == [1, 1]
    assert not (programs / "skep").exists()
    assert install(hash_file(build_wheel())).returncode == 0
    assert check(programs / "skep", "version").startswith(f"skep {VERSION}")
    assert check(programs / "pip", "check") == "No broken requirements found.\n"
