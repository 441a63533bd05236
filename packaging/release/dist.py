"""Put a release into dist/ whole, or not at all."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from release.programs import ReleaseError


@contextmanager
def stage_release(dist: Path, version: str) -> Iterator[Path]:
    """Yield a folder with an empty VERSION/, and move its entries into `dist` after a success.

    Earlier releases stay. The apt repository and the public keys are replaced.
    """
    if (dist / version).exists():
        raise ReleaseError(
            f"{dist / version} exists. If it was published, raise the version; otherwise remove it"
        )
    dist.mkdir(parents=True, exist_ok=True)
    # Inside dist/, because a rename cannot leave its file system.
    with tempfile.TemporaryDirectory(prefix=".partial-", dir=dist) as work:
        staged, replaced = Path(work, "new"), Path(work, "old")
        (staged / version).mkdir(parents=True)
        replaced.mkdir()
        yield staged
        with ExitStack() as undo:
            # The version sorts first, so no index names a package that is not there yet.
            for entry in sorted(staged.iterdir()):
                target = dist / entry.name
                if target.exists():
                    undo.callback(target.rename(replaced / entry.name).rename, target)
                undo.callback(entry.rename(target).rename, entry)
            undo.pop_all()
