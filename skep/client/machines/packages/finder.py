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

from skep.api.errors import InvalidArgument, NotFound, SkepError
from skep.client.machines.core.facts import Facts
from skep.client.machines.core.package import (
    Build,
    Platform,
    format_build_command,
    parse_version,
    select_package,
)
from skep.client.machines.facts import read_facts
from skep.client.machines.machine import Machine
from skep.client.machines.packages.clone import build_package, can_build_here, find_clone
from skep.client.machines.packages.download import download_package
from skep.client.machines.packages.files import Package, read_package
from skep.client.machines.packages.install import fetch_package, read_installation
from skep.client.machines.packages.source import Source, build_on_machine, find_installed_source
from skep.client.output.terminal import print_error, print_warning
from skep.process.version import installed_version

_MAX_PACKAGES_IN_FOLDER: Final = 100


def add_package_flag(parser: argparse.ArgumentParser) -> None:
    """Add --package, whose values `PackageFinder` takes."""
    parser.add_argument(
        "--package",
        action="append",
        default=[],
        metavar="FILE",
        help="Skep's Debian package: a file, a folder, or an https address, which may end with "
        "#sha256=DIGEST; repeat it for several systems (default: that of a manager, or a build "
        "of this command's source, here or on the machine)",
    )


def get_platform(facts: Facts) -> Platform:
    """Return the platform whose package a machine needs."""
    return Platform(facts.system, facts.architecture)


class PackageFinder:
    """Finds packages in local files. As a context manager, it deletes its downloads and builds.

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

    def __enter__(self) -> Self:
        self._folder = tempfile.mkdtemp(prefix="skep-packages-")
        return self

    def __exit__(self, *_: object) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)

    def find_newest_version(self) -> str:
        """Return the newest version of --package, else that of the clone, else this program's."""
        if self._sources:
            versions = (package.info.build.version for package in self._named_packages)
            return max(versions, key=parse_version)
        clone = find_clone()
        return clone.version if clone else installed_version()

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
            by_info = {package.info: package for package in self._named_packages}
            package = by_info[select_package(list(by_info), platform, wanted)]
            self._packages[platform] = package
        elif fetched := self._fetch_from_node(platform, wanted):
            package = self._packages[platform] = fetched
        else:
            package = self._build(machine, platform, wanted)
        if not package.info.build.matches(wanted):
            print_warning(f"the cluster runs Skep {wanted}, but the package is {package}")
        return package

    @cached_property
    def _named_packages(self) -> list[Package]:
        return [package for source in self._sources for package in self._read_source(source)]

    def _read_source(self, source: str) -> Iterator[Package]:
        if "://" in source:
            yield download_package(source, self._make_folder())
            return
        path = Path(source).expanduser()
        files = sorted(path.glob("skep*.deb")) if source and path.is_dir() else [path]
        if not 0 < len(files) <= _MAX_PACKAGES_IN_FOLDER:
            raise InvalidArgument(f"{source} has {len(files)} files skep*.deb: name the package")
        yield from (read_package(file, str(file)) for file in files)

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
        clone = find_clone()
        source = Source(clone.version, clone.path) if clone else find_installed_source()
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


def _has_platform(machine: Machine, platform: Platform) -> bool:
    try:
        return get_platform(read_facts(machine)) == platform
    except SkepError:
        return False  # another machine builds instead
