"""Build a release of the checked-out commit into dist/, a static site."""

from __future__ import annotations

import os
import signal
import sys
import tempfile
from pathlib import Path

from release.apt_repository import write_apt_repository
from release.chart import pack_chart
from release.dist import stage_release
from release.notes import format_notes
from release.packages import build_package, build_site
from release.programs import ReleaseError
from release.settings import Settings, parse_settings
from release.signing import open_keys, write_checksums
from release.source import clone_commit, pack_source, record_origin
from release.wheels import build_client_wheel, build_node_wheel

_CHECKOUT = Path(__file__).resolve().parents[2]


def make_release(settings: Settings, work: Path) -> Path:
    """Build everything, and return the release's folder. All checks come before the slow steps."""
    source = clone_commit(_CHECKOUT, work / "source", settings.tag)
    notes = format_notes(source, is_tagged=bool(settings.tag))
    with (
        open_keys(settings.keys, work / "gnupg") as keys,
        stage_release(settings.dist, source.version) as staged,
    ):
        files = staged / source.version
        record_origin(source, settings.address, keys.ssh_public_key)
        (files / "NOTES.md").write_text(notes, encoding="utf-8")
        pack_chart(source, files)
        pack_source(source, files)

        _report("the wheels")
        build_node_wheel(source.path, files)
        build_client_wheel(source.path, files)

        site = None
        if settings.has_site:
            _report("the manual's site")
            site = build_site(source, _CHECKOUT)
        for system in settings.systems:
            for architecture in settings.architectures:
                _report(f"the package for {system} on {architecture}")
                build_package(source, system, architecture, site, files)

        _report("the apt repository and the checksums")
        write_apt_repository(staged, source.version, settings, keys)
        write_checksums(files, keys)
    return settings.dist / source.version


def main() -> None:
    """Run the command line."""
    settings = parse_settings(_CHECKOUT)
    os.umask(0o022)  # every user must be able to read what is served and installed
    # A cancelled job cleans up as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        with tempfile.TemporaryDirectory(prefix="skep-release-") as work:
            sys.stdout.write(f"{make_release(settings, Path(work))}\n")
    except (ReleaseError, OSError) as error:
        sys.exit(f"No release was made: {error}")
    except KeyboardInterrupt:
        sys.exit("No release was made: interrupted")


def _report(step: str) -> None:
    sys.stderr.write(f"Building {step}\n")


if __name__ == "__main__":
    main()
