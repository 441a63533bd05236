"""Packages from a release, with a real server and real signatures."""

import hashlib
import json
import shutil
import subprocess
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

from skep.api.errors import Internal, InvalidArgument, NotFound, Unavailable
from skep.client.machines.core.package import Build, Platform
from skep.client.machines.packages import download, signature
from skep.client.machines.packages import finder as finder_module
from skep.client.machines.packages.finder import PackageFinder
from skep.client.machines.packages.source import Source
from skep.process.version import installed_version
from tests.fakes.debian_package import DEBIAN_12, DEBIAN_13, node_with, pack_package
from tests.fakes.machine import FakeMachine
from tests.fakes.upgrade_cluster import FACTS

pytestmark = pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="needs ssh-keygen")

VERSION = installed_version()
DEB = f"skep_{VERSION}~debian12_amd64.deb"
TARGET = FakeMachine("target")


class Handler(SimpleHTTPRequestHandler):
    """Serves a site with its faults, and redirects the paths below /moved."""

    def do_GET(self):
        site, name = self.server.site, self.path.partition("?")[0].rpartition("/")[2]
        site.requests.append(self.path)
        if name in site.statuses:
            self.send_error(site.statuses[name])
        elif self.path.startswith("/moved/"):
            self.send_response(302)
            self.send_header("Location", site.moved_to + self.path.removeprefix("/moved"))
            self.end_headers()
        else:
            super().do_GET()

    def copyfile(self, source, outputfile):
        is_cut = self.path.endswith(self.server.site.cut)
        outputfile.write(source.read(100 if is_cut else -1))

    def log_message(self, *_):
        pass


class Site:
    """A served dist/. It fails the files in `statuses`, and ends those in `cut` too early."""

    def __init__(self, folder, address, key):
        self.folder, self.address, self.key = folder, address, key
        self.requests, self.statuses, self.cut, self.moved_to = [], {}, (), ""
        self.release, self.url = folder / VERSION, f"{address}/{VERSION}/SHA256SUMS"

    def publish(self, version):
        (self.folder / version).mkdir(parents=True)
        (self.folder / version / f"skep_client-{version}-py3-none-any.whl").write_text("wheel")
        for platform in (DEBIAN_12, DEBIAN_13):
            path = self.folder / version / f"skep_{version}~{platform.system}_amd64.deb"
            path.write_bytes(pack_package(version, "aaaaaaa", platform))
        self.write_checksums(version)
        self.sign(version)

    def write_checksums(self, version=VERSION):
        subprocess.run(["sh", "-c", "sha256sum skep* >SHA256SUMS"], cwd=self.folder / version,
                       check=True)  # fmt: skip

    def sign(self, version=VERSION, key=None, namespace="skep-release"):
        (self.folder / version / "SHA256SUMS.sig").unlink(missing_ok=True)
        command = ["ssh-keygen", "-q", "-Y", "sign", "-n", namespace, "-f", key or self.key]
        subprocess.run([*command, self.folder / version / "SHA256SUMS"], check=True)

    @property
    def pinned_url(self):
        sha256 = hashlib.sha256((self.release / "SHA256SUMS").read_bytes()).hexdigest()
        return f"{self.url}#sha256={sha256}"


def make_key(path):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path


@pytest.fixture(autouse=True)
def site(tmp_path, monkeypatch):
    """Publish this version, and make the program the client of that release."""
    handler = partial(Handler, directory=tmp_path / "dist")
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        address = f"http://127.0.0.1:{server.server_port}"
        site = server.site = Site(tmp_path / "dist", address, make_key(tmp_path / "key"))
        site.publish(VERSION)
        publisher = {"address": f"{address}/", "key": (tmp_path / "key.pub").read_text()}
        (tmp_path / "release.json").write_text(json.dumps(publisher))
        monkeypatch.setattr(signature, "_PUBLISHER_FILE", tmp_path / "release.json")
        monkeypatch.setattr(finder_module, "find_clone", lambda: None)
        monkeypatch.setattr(finder_module, "find_installed_source", lambda: None)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield site
        server.shutdown()


@pytest.fixture
def _without_key(tmp_path):
    (tmp_path / "release.json").unlink()


@pytest.fixture(params=["default", "address", "site's folder", "release's folder", "file"])
def sources(request, site):
    """Return each way to name the release."""
    named = {
        "address": site.url,
        "site's folder": site.folder,
        "release's folder": site.release,
        "file": site.release / "SHA256SUMS",
    }
    return [str(named[request.param])] if request.param in named else []


def find(sources=(), platform=DEBIAN_12, wanted=None, managers=()):
    with PackageFinder([*map(str, sources)], lambda: managers) as finder:
        if wanted is None:
            return finder.find_newest(TARGET, platform)
        return finder.find(TARGET, platform, wanted)


def test_release_serves_its_verified_package_and_the_copy_is_deleted(site, sources):
    with PackageFinder(sources) as finder:
        package = finder.find_newest(TARGET, DEBIAN_12)
        assert package.path.read_bytes() == (site.release / DEB).read_bytes()

    assert str(package).endswith(f"/{VERSION}/{DEB} (signature verified)")
    assert not package.path.exists()


def test_only_the_needed_files_are_downloaded_and_each_once(site):
    with PackageFinder([]) as finder:
        for _ in range(2):
            finder.find_newest(TARGET, DEBIAN_12)

    assert site.requests == [f"/{VERSION}/{x}" for x in ("SHA256SUMS", "SHA256SUMS.sig", DEB)]


def change_package(site):
    (site.release / DEB).write_bytes(pack_package(VERSION, "eeeeeee"))


def change_package_and_checksums(site):
    change_package(site)
    site.write_checksums()


def sign_with_another_key(site):
    site.sign(key=make_key(site.folder.parent / "other"))


def sign_for_another_purpose(site):
    site.sign(namespace="git")


def damage_signature(site):
    (site.release / "SHA256SUMS.sig").write_text("<html>")


def remove_signature(site):
    (site.release / "SHA256SUMS.sig").unlink()


def replay_older_release(site):
    site.publish("0.0.1")
    shutil.rmtree(site.release)
    (site.folder / "0.0.1").rename(site.release)


def sign_package_of_another_version(site):
    (site.release / DEB).write_bytes(pack_package("0.0.1"))
    site.write_checksums()
    site.sign()


def sign_package_of_another_system(site):
    (site.release / DEB).write_bytes(pack_package(VERSION, platform=DEBIAN_13))
    site.write_checksums()
    site.sign()


def inflate_checksums(site):
    with (site.release / "SHA256SUMS").open("ab") as file:
        file.write(bytes(2 << 20))


def inflate_signature(site):
    (site.release / "SHA256SUMS.sig").write_bytes(bytes(2 << 20))


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        (change_package, "has the checksum"),
        (change_package_and_checksums, "is not signed with the key"),
        (sign_with_another_key, "is not signed with the key"),
        (sign_for_another_purpose, "is not signed with the key"),
        (damage_signature, "is not signed with the key"),
        (remove_signature, "has no signature"),
        (replay_older_release, "lists the packages of Skep 0.0.1"),
        (sign_package_of_another_version, "not what its name says"),
        (sign_package_of_another_system, "not what its name says"),
        (inflate_checksums, "too large"),
        (inflate_signature, "too large"),
    ],
)
def test_failed_verification_ends_the_search_although_a_manager_has_the_package(
    site, sources, fault, reason
):
    fault(site)

    with pytest.raises(InvalidArgument, match=reason):
        find(sources, managers=[node_with("manager", "aaaaaaa", version=VERSION)])


@pytest.mark.parametrize("name", ["SHA256SUMS", "SHA256SUMS.sig", DEB])
def test_truncated_download_is_refused(site, name):
    site.cut = (name,)

    with pytest.raises(InvalidArgument, match="incomplete"):
        find()


def test_package_past_the_limit_is_refused(sources, monkeypatch):
    monkeypatch.setattr(download, "MAX_PACKAGE_BYTES", 1000)

    with pytest.raises(InvalidArgument, match="too large"):
        find(sources)


def test_missing_platform_is_named_with_the_available_ones(sources):
    with pytest.raises(NotFound, match="no package for debian12 on arm64, only for debian12 on a"):
        find(sources, Platform("debian12", "arm64"))


def test_plain_package_completes_a_release(site, tmp_path):
    platform = Platform("debian12", "arm64")
    (tmp_path / "own.deb").write_bytes(pack_package(VERSION, platform=platform))
    sources = [site.url, tmp_path / "own.deb"]

    assert find(sources).proof == "signature verified"
    assert str(find(sources, platform)).endswith("own.deb (not verified)")


def test_redirects_are_followed_and_the_query_stays_out_of_the_plan(site):
    package = find([f"{site.address}/moved/{VERSION}/SHA256SUMS?token=secret"])

    assert package.origin == f"{site.address}/moved/{VERSION}/{DEB}"
    assert site.requests[-1] == f"/{VERSION}/{DEB}?token=secret"


def test_redirect_to_a_local_file_is_refused(site):
    site.moved_to = site.folder.as_uri()

    with pytest.raises(InvalidArgument, match="redirects to an address without https"):
        find([f"{site.address}/moved/{VERSION}/SHA256SUMS"])


def test_address_of_the_site_gets_a_hint(site):
    with pytest.raises(InvalidArgument, match=r"^a release.* /VERSION/SHA256SUMS, and"):
        find([site.address])


@pytest.mark.parametrize(
    ("name", "status", "error", "reason"),
    [
        ("SHA256SUMS", 404, NotFound, "there is no release at"),
        ("SHA256SUMS", 403, Unavailable, "status 403"),
        ("SHA256SUMS", 503, Unavailable, "status 503"),
        ("SHA256SUMS.sig", 503, Unavailable, "status 503"),
        (DEB, 404, Unavailable, "status 404"),
    ],
)
def test_failed_request_is_not_a_missing_release(site, name, status, error, reason):
    site.statuses[name] = status

    with pytest.raises(error, match=f"{reason}.* --package"):
        find()


@pytest.mark.parametrize(("status", "warnings"), [(404, 0), (503, 1)])
def test_manager_serves_without_the_release_and_only_a_failure_warns(
    site, capsys, status, warnings
):
    site.statuses["SHA256SUMS"] = status

    package = find(managers=[node_with("manager", "aaaaaaa", version=VERSION)])

    assert package.origin == "the node at manager"
    assert capsys.readouterr().err.count("looking for another source") == warnings


def test_whole_wheel_still_builds_without_the_release(site, monkeypatch):
    site.statuses["SHA256SUMS"] = 503
    monkeypatch.setattr(
        finder_module, "find_installed_source", lambda: Source(VERSION, site.folder)
    )
    monkeypatch.setattr("skep.client.machines.packages.source.pack_source", lambda _: b"")
    machine = FakeMachine("new")
    machine.answers = {"mktemp": "/x", "=== values": FACTS}
    machine.files["/x/skep.deb"] = pack_package(VERSION)

    with PackageFinder([]) as finder:
        assert finder.find_newest(machine, DEBIAN_12).origin == "a build on new"


@pytest.mark.parametrize(
    ("revision", "origin"), [("aaaaaaa", "_amd64.deb"), ("ccccccc", "the node at manager")]
)
def test_new_node_gets_the_build_that_the_older_cluster_runs(site, revision, origin):
    site.publish("0.4.0")

    package = find(wanted=Build("0.4.0", revision), managers=[node_with("manager", revision)])

    assert package.info.build == Build("0.4.0", revision)
    assert package.origin.endswith(origin)


def test_new_node_is_refused_a_release_of_another_version(site):
    with pytest.raises(InvalidArgument, match=f"no release 0.4.0, only {VERSION}"):
        find([site.url], wanted=Build("0.4.0"))


def test_newest_version_is_the_commands_own_or_the_newest_that_was_named(site):
    site.publish("99.0.0")
    site.publish("100.0.0")
    (site.folder / "99.0.0/SHA256SUMS.sig").unlink()  # only the chosen release is read

    assert find().info.build.version == VERSION
    assert find([site.folder]).info.build.version == "100.0.0"


def test_folder_with_any_name_has_the_version_of_its_list(site, tmp_path):
    package = find([site.release.rename(tmp_path / "download")])

    assert (package.info.build.version, package.proof) == (VERSION, "signature verified")


def test_folder_of_packages_with_its_own_checksums_is_no_release(site):
    next(site.release.glob("*.whl")).unlink()
    site.write_checksums()
    (site.release / "SHA256SUMS.sig").write_text("-----BEGIN PGP SIGNATURE-----")

    assert find([site.release]).proof == "not verified"


def test_own_build_is_known_without_a_download_unless_another_source_is_named(site):
    assert PackageFinder([]).predict_newest_build().version == VERSION
    assert PackageFinder([site.url]).predict_newest_build() is None
    assert site.requests == []


@pytest.mark.usefixtures("_without_key")
def test_client_without_a_key_needs_the_checksum_of_the_list(site):
    pinned_url = site.pinned_url

    with pytest.raises(InvalidArgument, match=r"has no key .* #sha256=DIGEST"):
        find([site.url])
    assert find([pinned_url]).proof == "checksum verified"
    change_package_and_checksums(site)
    with pytest.raises(InvalidArgument, match="SHA256SUMS has the checksum"):
        find([pinned_url])


@pytest.mark.usefixtures("_without_key")
def test_client_without_a_key_warns_of_a_folder_and_compares_its_checksums(site, capsys):
    assert find([site.folder]).proof == "signature not verified"
    assert "has no key to verify" in capsys.readouterr().err
    change_package(site)
    with pytest.raises(InvalidArgument, match="has the checksum"):
        find([site.folder])


def test_checksum_of_the_list_admits_a_release_with_a_new_key(site):
    sign_with_another_key(site)

    assert find([site.pinned_url]).proof == "checksum verified"


@pytest.mark.parametrize("script", [None, "#!/bin/sh\nexit 1\n"], ids=["missing", "too-old"])
def test_unusable_ssh_keygen_is_neither_a_pass_nor_a_bad_signature(
    site, tmp_path, monkeypatch, script
):
    if script:
        (tmp_path / "ssh-keygen").write_text(script)
        (tmp_path / "ssh-keygen").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(Unavailable, match="install OpenSSH"):
        find([site.url])


def test_damaged_key_file_does_not_turn_the_verification_off(site, tmp_path):
    (tmp_path / "release.json").write_text("{}")

    with pytest.raises(Internal, match="install `skep` again"):
        find([site.folder])
