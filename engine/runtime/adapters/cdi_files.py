"""Read Container Device Interface (CDI) spec files from the host."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec
import structlog

from engine.runtime.core.cdi import CdiSpec, is_valid

log = structlog.get_logger(__name__)

_MAX_BYTES = 16 << 20


def read_specs(directories: Iterable[Path]) -> list[CdiSpec]:
    """Return the specs in the order of `directories`; log and skip invalid files."""
    specs = []
    for directory in directories:
        try:
            files = sorted(directory.iterdir())
        except OSError:
            continue
        specs += [spec for file in files if (spec := _read(file)) is not None]
    return specs


def _read(file: Path) -> CdiSpec | None:
    try:
        if file.suffix == ".json":
            spec = msgspec.json.decode(_read_limited(file), type=CdiSpec)
        elif file.suffix in {".yaml", ".yml"}:
            # PyYAML is optional: it is needed only if a device vendor ships YAML specs.
            spec = msgspec.yaml.decode(_read_limited(file), type=CdiSpec)
        else:
            return None
    except (OSError, ImportError, msgspec.MsgspecError) as error:
        log.warning("cdi.bad_file", file=str(file), reason=str(error))
        return None
    if not is_valid(spec):
        log.warning("cdi.bad_file", file=str(file), reason="no kind or version")
        return None
    return spec


def _read_limited(file: Path) -> bytes:
    with file.open("rb") as stream:
        return stream.read(_MAX_BYTES)
