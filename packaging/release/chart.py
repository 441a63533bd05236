"""The Helm chart's archive. It is a plain tar file, so that a release needs no helm."""

from __future__ import annotations

import io
import tarfile
import time
from pathlib import Path

import yaml

from release.programs import ReleaseError
from release.source import Source


def pack_chart(source: Source, folder: Path) -> None:
    """Write skep-VERSION.tgz, with the commit in the annotation `skep.revision`."""
    root = source.path / "helm"
    chart = yaml.safe_load((root / "skep/Chart.yaml").read_bytes())
    if {chart["version"], chart["appVersion"]} != {source.version}:
        raise ReleaseError(f"set version and appVersion in Chart.yaml to {source.version}")
    chart.setdefault("annotations", {})["skep.revision"] = source.commit[:7]
    contents = {
        path.relative_to(root).as_posix(): path.read_bytes()
        for path in sorted(root.glob("skep/**/*"))
        if path.is_file()
    }
    contents["skep/Chart.yaml"] = yaml.safe_dump(chart, sort_keys=False).encode()
    with tarfile.open(folder / f"skep-{source.version}.tgz", "w:gz") as archive:
        for name, data in contents.items():
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(data), int(time.time())
            archive.addfile(member, io.BytesIO(data))
