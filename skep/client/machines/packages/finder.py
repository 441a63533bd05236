"""Find Skep's Debian package for a machine. `install.py` installs it.

with PackageFinder(args.package, open_nodes) as finder:
    package = finder.find(machine, get_platform(facts), Build(version, revision))
    install_package(machine, package, ["wireguard-tools"])
"""

from __future__ import annotations

import argparse
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final, Self

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from skep.client.machines.core.facts import Facts
from skep.client.machines.core.package import (
    Build,
    Platform,
    format_build_command,
    parse_version,
    select_package,
)
from skep.client.machines.core.release import is_version
from skep.client.machines.facts import read_facts
from skep.client.machines.machine import Machine
from skep.client.machines.packages.clone import build_package, can_build_here, find_clone
from skep.client.machines.packages.download import download_package
from skep.client.machines.packages.files import NO_PROOF, Package, read_package
from skep.client.machines.packages.install import fetch_package, read_installation
from skep.client.machines.packages.release import Release, list_releases, locate_published_release
from skep.client.machines.packages.signature import read_publisher
from skep.client.machines.packages.source import Source, build_on_machine, find_installed_source
from skep.client.output.terminal import print_error, print_warning
from skep.process.version import installed_version, revision

_MAX_PACKAGES_IN_FOLDER: Final = 100


def add_package_flag(parser: argparse.ArgumentParser) -> None:
    """Add --package, whose values `PackageFinder` takes."""
    parser.add_argument(
        "--package",
        action="append",
        default=[],
        metavar="SOURCE",
        help="a release, as its folder or the address of its SHA256SUMS; or Skep's Debian package, "
        "as a file, a folder or an https address. An address may end with #sha256=DIGEST. Repeat "
        "it for several systems (default: the published release, a manager's package, or a build "
        "of this command's source)",
    )


def get_platform(facts: Facts) -> Platform:
    """Return the platform whose package a machine needs."""
    return Platform(facts.system, facts.architecture)


class PackageFinder:
    """Chooses the source of each package. As a context manager, it deletes downloads and builds.

    sources:     the values of --package. If there are any, no other source is used.
    open_nodes:  yields the nodes that may serve or build a package for others, the best first.
    """

    def __init__(
        self, sources: Sequence[str], open_nodes: Callable[[], Iterable[Machine]] = tuple
    ) -> None:
        self._sources = sources
        self._open_nodes = open_nodes
        self._folder = ""
        self._packages: dict[Platform, Package] = {}
        self._published: dict[str, Release] = {}

    def __enter__(self) -> Self:
        self._folder = tempfile.mkdtemp(prefix="skep-packages-")
        return self

    def __exit__(self, *_: object) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)

    def find_newest_version(self) -> str:
        """Return the newest version of --package, else that of the clone, else this program's."""
        if self._sources:
            versions = [package.info.build.version for package in self._named_packages]
            versions += (release.version for release in self._named_releases)
            return max(versions, key=parse_version)
        clone = find_clone()
        return clone.version if clone else installed_version()

    def describe_newest_version(self) -> str:
        """Return a sentence that says why `find_newest_version` chooses its version."""
        version = self.find_newest_version()
        if self._sources:
            return f"Looking for Skep {version}, the newest version that --package names."
        if clone := find_clone():
            return f"Skep {version} is the version of the clone {clone.path}."
        return f"Skep {version} is this command's version. For a later one, renew `skep` first."

    def predict_newest_build(self) -> Build | None:
        """Return the build that `find_newest` would download, if it is this program's own."""
        is_own = not self._sources and not find_clone() and read_publisher() and revision()
        return Build(installed_version(), revision()) if is_own else None

    def find_newest(self, machine: Machine, platform: Platform) -> Package:
        """Return a machine's package for a new cluster or an upgrade. Errors: SkepError.

        A clone comes before the nodes, which may have an older revision of its version.
        """
        wanted = Build(self.find_newest_version())
        if not self._sources and find_clone():
            return self._packages.get(platform) or self._build(machine, platform, wanted)
        return self.find(machine, platform, wanted)

    def find(self, machine: Machine, platform: Platform, wanted: Build) -> Package:
        """Return a machine's package of this version, if possible of this revision.

        Errors:  SkepError.
        """
        if platform in self._packages:
            return self._packages[platform]
        if self._sources:
            package = self._packages[platform] = self._find_named(platform, wanted)
        else:
            package = self._find_unnamed(machine, platform, wanted)
        if not package.info.build.matches(wanted):
            print_warning(f"the cluster runs Skep {wanted}, but the package is {package}")
        return package

    def _find_named(self, platform: Platform, wanted: Build) -> Package:
        """Take a package from --package: a plain one if it fits, else that of a release."""
        by_info = {package.info: package for package in self._named_packages}
        fits = any((x.platform, x.build.version) == (platform, wanted.version) for x in by_info)
        if fits or not self._named_releases:
            return by_info[select_package(list(by_info), platform, wanted)]
        releases = [x for x in self._named_releases if x.version == wanted.version]
        if not releases:
            versions = sorted({x.version for x in self._named_releases}, key=parse_version)
            raise InvalidArgument(
                f"--package has no release {wanted.version}, only {', '.join(versions)}: "
                "name that release, or its package for this machine"
            )
        release = next((x for x in releases if platform in x.manifest.packages), releases[0])
        return release.fetch_package(platform, self._make_folder())

    def _find_unnamed(self, machine: Machine, platform: Platform, wanted: Build) -> Package:
        """Take the published package, else a manager's, else a build.

        A release that is missing or out of reach leaves the other sources. A release that fails
        its verification ends the search, because the user must learn of it.
        """
        published, failure = None, None
        try:
            published = self._fetch_published(platform, wanted.version)
        except (NotFound, Unavailable) as error:
            failure = error
        if published and published.info.build.matches(wanted):
            self._packages[platform] = published
            return published
        if isinstance(failure, Unavailable):
            print_warning(f"{failure.message}; looking for another source")
        # The cluster may run its own build of a published version.
        if package := self._fetch_from_node(platform, wanted) or published:
            self._packages[platform] = package
            return package
        if failure and not ((source := _find_source()) and source.version == wanted.version):
            raise type(failure)(
                f"{failure.message}; and no manager has Skep {wanted.version} for {platform}. "
                "Name a copy of the release, or a package, with --package"
            ) from failure
        return self._build(machine, platform, wanted)

    def _fetch_published(self, platform: Platform, version: str) -> Package | None:
        if (publisher := read_publisher()) is None or not is_version(version):
            return None
        release = self._published.setdefault(version, locate_published_release(publisher, version))
        return release.fetch_package(platform, self._make_folder())

    @cached_property
    def _releases_by_source(self) -> dict[str, list[Release]]:
        return {source: list_releases(source) for source in self._sources}

    @cached_property
    def _named_releases(self) -> list[Release]:
        return [release for releases in self._releases_by_source.values() for release in releases]

    @cached_property
    def _named_packages(self) -> list[Package]:
        sources = (source for source, releases in self._releases_by_source.items() if not releases)
        return [package for source in sources for package in self._read_source(source)]

    def _read_source(self, source: str) -> Iterator[Package]:
        if "://" in source:
            yield download_package(source, self._make_folder())
            return
        path = Path(source).expanduser()
        files = sorted(path.glob("skep*.deb")) if source and path.is_dir() else [path]
        if not 0 < len(files) <= _MAX_PACKAGES_IN_FOLDER:
            raise InvalidArgument(f"{source} has {len(files)} files skep*.deb: name the package")
        yield from (replace(read_package(file, str(file)), proof=NO_PROOF) for file in files)

    def _fetch_from_node(self, platform: Platform, wanted: Build) -> Package | None:
        for machine in self._list_serving_nodes(platform, wanted):
            try:
                package = fetch_package(machine, self._make_folder())
            except SkepError as error:
                print_warning(f"cannot take the package from a node: {error.message}")
                continue
            if (package.info.platform, package.info.build.version) == (platform, wanted.version):
                return package
        return None

    def _list_serving_nodes(self, platform: Platform, wanted: Build) -> Iterator[Machine]:
        """Yield the nodes with the wanted build, and then those with another revision."""
        others = []
        for machine in self._open_nodes():
            try:
                info = read_installation(machine).info
            except SkepError as error:
                print_warning(f"cannot take the package from a node: {error.message}")
                continue
            if info is not None and info.platform == platform:
                if info.build.matches(wanted):
                    yield machine
                elif info.build.version == wanted.version:
                    others.append(machine)
        yield from others

    def _build(self, machine: Machine, platform: Platform, wanted: Build) -> Package:
        clone, source = find_clone(), _find_source()
        if source is None or source.version != wanted.version:
            holder = f"the clone {clone.path}" if clone else "this command"
            raise NotFound(
                f"there is no package of Skep {wanted.version} for {platform}: no manager has it, "
                f"and {holder} has {source.version if source else 'no source to build it from'}. "
                f"Run `{format_build_command(platform)}` in a clone of that version, and name the "
                "file with --package"
            )
        if clone and can_build_here():
            print_error(f"Building the package for {platform} in {clone.path}")
            self._packages[platform] = build_package(clone, platform, self._make_folder())
            return self._packages[platform]
        # Root on a machine could forge the package, so only a manager builds for other machines.
        manager = next((x for x in self._open_nodes() if _has_platform(x, platform)), None)
        builder = manager or machine
        print_error(f"Building the package for {platform} on {builder.destination}")
        package = build_on_machine(source, builder, self._make_folder())
        if manager is not None:
            self._packages[platform] = package
        return package

    def _make_folder(self) -> Path:
        assert self._folder, "use the finder as a context manager"
        return Path(tempfile.mkdtemp(dir=self._folder))


def _find_source() -> Source | None:
    clone = find_clone()
    return Source(clone.version, clone.path) if clone else find_installed_source()


def _has_platform(machine: Machine, platform: Platform) -> bool:
    try:
        return get_platform(read_facts(machine)) == platform
    except SkepError:
        return False  # another machine builds instead
