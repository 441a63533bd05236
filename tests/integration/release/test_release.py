"""A built release, used as the manual says: by apt, pipx, helm and ssh-keygen."""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
import yaml

from tests.integration.cluster.releases import OFFLINE_PIP, create_environment, find_python
from tests.manual.pages import example
from tests.support.client_wheel import download_libraries, hash_file
from tests.support.programs import require_program
from tests.support.release import (
    ADDRESS,
    DOCUMENTED_ADDRESS,
    build_release,
    clone_checkout,
    commit_all,
    run_release,
    serve,
)

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]


def run(*command, cwd="/", **variables):
    return subprocess.run(
        command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, check=False
    )


def check(*command, **options):
    result = run(*command, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


ARCHITECTURE = os.uname().machine.replace("x86_64", "amd64").replace("aarch64", "arm64")


@pytest.fixture(scope="module")
def release():
    return build_release()


@pytest.fixture
def dist(release, tmp_path):
    """Return a copy of the release, which the test may damage."""
    return shutil.copytree(release.dist, tmp_path / "dist")


@pytest.fixture
def shell(dist, tmp_path):
    """Return a function that runs the manual's commands against the served copy."""
    (tmp_path / "home").mkdir()
    with serve(dist) as address:

        def run_commands(commands, **variables):
            script = commands.replace(DOCUMENTED_ADDRESS, address)
            return run("bash", "-eo", "pipefail", "-c", script, cwd=tmp_path / "home", **variables)

        yield run_commands


def format_version(release):
    return f"Skep version {release.version}, build {release.commit[:7]}\n"


def test_checksums_cover_every_file(release):
    version = release.version
    lines = (release.folder / "SHA256SUMS").read_text().splitlines()
    names = {
        release.client_wheel.name,
        release.node_wheel.name,
        release.package("debian12", ARCHITECTURE).name,
        *(f"skep-{version}.tgz", f"skep-{version}-source.tar.gz", "NOTES.md"),
    }

    assert set(lines) == {f"{hash_file(release.folder / name)}  {name}" for name in names}
    assert set(os.listdir(release.folder)) == {*names, "SHA256SUMS", "SHA256SUMS.sig"}


@pytest.mark.parametrize("damaged", [None, "SHA256SUMS", "skep_client-*.whl"])
def test_manual_verifies_a_download(release, dist, shell, damaged):
    if damaged:
        with next((dist / release.version).glob(damaged)).open("a") as file:
            file.write("\n")

    result = shell(example("installation.md", "verify"))

    assert (result.returncode == 0, ".whl: OK" in result.stdout) == (not damaged, not damaged)


@pytest.fixture
def download_with_apt(shell, tmp_path):
    """Return a function that follows the guide with a private apt, but only fetches the package."""
    root = tmp_path / "apt"
    for name in ("sources.list.d", "preferences.d", "apt.conf.d"):
        (root / "etc/apt" / name).mkdir(parents=True)
    (root / "var/lib/apt/lists/partial").mkdir(parents=True)
    (root / "os-release").write_text("VERSION_CODENAME=bookworm\n")
    (root / "apt.conf").write_text(f'Dir "{root}/";\nAPT::Sandbox::User "root";\n')
    replacements = {
        "/usr/share/keyrings": str(root),
        "/etc/os-release": f"{root}/os-release",
        "/etc/apt": f"{root}/etc/apt",
        "apt install": "apt download",
    }
    commands = example("install.md", "apt", replacements)
    return lambda: shell(commands, APT_CONFIG=str(root / "apt.conf"), LC_ALL="C")


def test_apt_accepts_the_repository(release, download_with_apt, tmp_path):
    result = download_with_apt()

    assert result.returncode == 0, result.stderr
    assert "W: " not in result.stderr
    (package,) = tmp_path.glob("home/*.deb")
    assert hash_file(package) == hash_file(release.package("debian12", ARCHITECTURE))


def change_package(dist):
    with next(dist.glob("*/*.deb")).open("r+b") as file:
        file.write(b"?")


def change_index(dist):
    (index,) = dist.glob("dists/bookworm/main/*/Packages")
    index.write_text(index.read_text().replace("Section: admin", "Section: games"))
    index.with_suffix(".gz").write_bytes(gzip.compress(index.read_bytes()))


def change_signed_text(dist):
    path = dist / "dists/bookworm/InRelease"
    path.write_text(path.read_text().replace("Label: Skep", "Label: Other"))


def replace_key(dist):
    shutil.copy("/usr/share/keyrings/debian-archive-keyring.gpg", dist / "skep-archive-keyring.gpg")


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        (change_package, "Hash Sum mismatch"),
        (change_index, "Hashes of expected file"),
        (change_signed_text, "is not signed"),
        (replace_key, "is not signed"),
    ],
)
def test_apt_refuses_a_changed_repository(dist, download_with_apt, tmp_path, damage, error):
    damage(dist)

    result = download_with_apt()

    assert (result.returncode, list(tmp_path.glob("home/*.deb"))) == (100, [])
    assert error in result.stdout + result.stderr


def test_package_names_its_commit_its_address_and_its_key(release, tmp_path):
    package = release.package("debian12", ARCHITECTURE)
    check("dpkg-deb", "--extract", package, tmp_path)
    (origin,) = tmp_path.glob("usr/lib/skep/**/skep/process/release.json")
    key = " ".join((release.keys / "checksums.key.pub").read_text().split()[:2])
    libraries = origin.parents[2]

    output = check(find_python(libraries), "-S", "-m", "skep", "--version", cwd=libraries)

    assert output == format_version(release)
    assert check("dpkg-deb", "--field", package, "Skep-Revision") == f"{release.commit[:7]}\n"
    assert json.loads(origin.read_text()) == {"address": ADDRESS, "key": key}
    for wheel in (release.client_wheel, release.node_wheel):
        assert zipfile.Path(wheel, "skep/process/release.json").read_text() == origin.read_text()


def test_pipx_installs_the_client(release, shell, tmp_path):
    variables = {
        "PIPX_HOME": str(tmp_path / "pipx"),
        "PIPX_BIN_DIR": str(tmp_path / "bin"),
        "PIPX_DEFAULT_PYTHON": sys.executable,  # the libraries are for this Python
        "PATH": f"{tmp_path}/bin:{os.environ['PATH']}",
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": str(download_libraries()),
    }

    result = shell(example("install.md", "client"), **variables)

    assert result.returncode == 0, result.stderr
    assert result.stdout.endswith(format_version(release))


def install(home: Path, *sources):
    """Install wheels or projects, one by one, beside the tests' libraries; return `skep`."""
    python = create_environment(home)
    for source in sources:
        flags = ("-q", "--no-compile", "--ignore-installed")
        check(python, "-m", "pip", "install", *flags, source, **OFFLINE_PIP)
    return home / "bin/skep"


@pytest.mark.parametrize("wheels", [["node"], ["client", "node"], ["node", "client"]], ids=" ".join)
def test_node_wheel_works_alone_and_beside_the_client_of_its_version(release, tmp_path, wheels):
    skep = install(tmp_path, *(getattr(release, f"{name}_wheel") for name in wheels))

    assert check(skep, "--version") == format_version(release)
    assert "--data-root" in check(skep, "daemon", "--help")


def test_node_refuses_to_run_beside_the_client_of_another_version(release, tmp_path):
    skep = install(tmp_path, release.node_wheel, release.client_wheel)
    (metadata,) = tmp_path.glob("lib/*/site-packages/skep_client-*.dist-info")
    metadata.rename(metadata.with_name("skep_client-99.0.0.dist-info"))

    result = run(skep, "daemon", "--help")

    assert result.returncode == 1
    assert f"skep-client 99.0.0 and skep-engine {release.version} have overwritten" in result.stderr


def test_source_has_the_shop_and_names_its_commit(release, shell, tmp_path):
    result = shell(example("first-deploy.md", "source") + "\npwd")
    source = Path(result.stdout.strip())

    assert (source / "examples/shop/compose.yaml").is_file()
    assert "cluster" in check("make", "help", cwd=source)
    assert check(install(tmp_path / "venv", source), "--version") == format_version(release)


def test_wheel_from_a_clone_names_its_commit_and_its_changes(tmp_path):
    clone = clone_checkout(tmp_path / "clone")
    commit = check("git", "rev-parse", "HEAD", cwd=clone)[:7]

    clean = check(install(tmp_path / "clean", clone), "--version")
    (clone / "skep/new.py").touch()
    changed = check(install(tmp_path / "changed", clone), "--version")

    assert clean.endswith(f"build {commit}\n")
    assert f"build {commit}+" in changed
    assert list(tmp_path.glob("*/lib/*/site-packages/skep/process/release.json")) == []


def test_helm_reads_the_chart_which_names_its_commit(release):
    helm, archive = require_program("helm"), release.folder / f"skep-{release.version}.tgz"

    chart = yaml.safe_load(check(helm, "show", "chart", archive))

    assert chart["version"] == release.version
    assert chart["annotations"] == {"skep.revision": release.commit[:7]}
    check(helm, "lint", "--strict", archive)
    assert "kind: StatefulSet" in check(helm, "template", "skep", archive)


def test_tagged_release_has_its_notes_and_site_but_no_stray_file_and_keeps_earlier_ones(
    release, tmp_path
):
    clone, version = clone_checkout(tmp_path / "clone"), release.version
    (clone / "CHANGELOG.md").write_text(
        f"# Changelog\n\n## Unreleased\n\n## [{version}] - 2030-01-01\n\n"
        "- A new [guide](docs/README.md).\n\n## [0.0.1] - 2020-01-01\n\n- An old change.\n"
    )
    commit_all(clone)
    commit = check("git", "rev-parse", "HEAD", cwd=clone).strip()
    (clone / ".git/info/exclude").write_text("stray.py\n")
    for path in ("skep/client/stray.py", "helm/skep/stray.py", "dist/0.0.1/old", "dist/dists/old"):
        (clone / path).parent.mkdir(parents=True, exist_ok=True)
        (clone / path).touch()
    shutil.copytree(
        Path(__file__).parents[3] / "build/iframe-worker", clone / "build/iframe-worker"
    )
    flags = ("--systems", "debian13", "--architectures", "arm64")

    result = run_release(clone, *flags, SKEP_RELEASE_TAG=f"v{version}")

    assert result.returncode == 0, result.stderr
    folder = clone / "dist" / version
    notes = f"# Skep {version}\n\nBuilt from the commit {commit}.\n\n- A new guide.\n"
    assert (folder / "NOTES.md").read_text() == notes
    listing = check("dpkg-deb", "--contents", folder / f"skep_{version}~debian13_arm64.deb")
    assert "usr/share/doc/skep/html/index.html" in listing
    assert "cpython-313-aarch64" in listing
    for wheel in folder.glob("*.whl"):
        listing += check(sys.executable, "-m", "zipfile", "--list", wheel)
    for path in folder.glob("*gz"):
        with tarfile.open(path) as archive:
            listing += "\n".join(archive.getnames())
    assert "stray.py" not in listing
    assert (clone / "dist/0.0.1/old").exists()
    assert os.listdir(clone / "dist/dists") == ["trixie"]
