"""The subpaths that a node creates in a staging volume."""

import pytest

from agent.data.staging import _create_folder
from skep.api.errors import Conflict


def test_subpaths_may_share_their_parents(tmp_path) -> None:
    for folder in ("db/rows", "./db/wal/", "."):
        _create_folder(tmp_path, folder)

    assert sorted(path.name for path in tmp_path.rglob("*")) == ["db", "rows", "wal"]


@pytest.mark.parametrize("folder", ["../out", "a/../../out", "{}/out"])
def test_subpath_outside_the_volume_is_refused(tmp_path, folder) -> None:
    (volume := tmp_path / "volume").mkdir()

    with pytest.raises(Conflict, match="not inside its volume"):
        _create_folder(volume, folder.format(tmp_path))

    assert [*tmp_path.rglob("*")] == [volume]
