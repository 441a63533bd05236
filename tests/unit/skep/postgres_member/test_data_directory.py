"""The checks and copies of a member's data."""

import os
import shutil

import pytest

from skep.postgres_member.core.options import Refusal
from skep.postgres_member.data_directory import DataDirectory


@pytest.fixture
def data(tmp_path):
    folder = tmp_path / "17/docker"
    (folder / "pg_wal").mkdir(parents=True)
    (folder / "PG_VERSION").write_text("17\n")
    return DataDirectory(str(folder), str(tmp_path))


@pytest.mark.parametrize("folder", ["17/docker", "18/docker"])
def test_other_major_version_is_refused_in_both_layouts(data, tmp_path, folder):
    data.check_version("17", tmp_path)

    with pytest.raises(Refusal, match="PostgreSQL 17, but this image has 18"):
        DataDirectory(str(tmp_path / folder), str(tmp_path)).check_version("18", tmp_path)


@pytest.mark.parametrize(
    ("last_start", "is_kept"),
    [("", False), ('postgres "--cluster_name=skep-member"', False), ("postgres", True)],
)
def test_interrupted_rewrite_is_removed_unless_a_single_server_has_run_since(
    data, last_start, is_kept
):
    with data.rewriting():
        (data.path / "postmaster.opts").write_text(last_start)
        assert not data.has_data()

        data.recover()

    assert data.has_data() == is_kept


def test_failed_rewrite_leaves_no_files(data):
    with pytest.raises(Refusal), data.rewriting():
        raise Refusal

    assert [*data.path.iterdir()] == []


def test_copy_that_does_not_fit_has_only_the_log_and_replaces_the_former_copy(data, tmp_path):
    assert data.keep_copy("diverged")
    (data.path / "sparse").touch()
    os.truncate(data.path / "sparse", shutil.disk_usage(tmp_path).total // 4 + 1)

    assert not data.keep_copy("diverged")

    assert os.listdir(tmp_path / "diverged") == ["pg_wal"]


def test_staged_data_passes_for_no_database_even_without_the_state_volume(data, tmp_path):
    rebuilt = DataDirectory(str(data.path), str(tmp_path / "empty"))

    with data.rewriting(), data.staging():
        assert not (data.path / "PG_VERSION").exists()
        with pytest.raises(Refusal, match="not a whole database"):
            rebuilt.recover()

    assert sorted(os.listdir(data.path)) == ["PG_VERSION", "pg_wal", "standby.signal"]
