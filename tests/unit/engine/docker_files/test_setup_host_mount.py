"""The cases in which Docker's directory must not be covered."""

import shutil
import subprocess

import pytest

from engine.docker_files import setup
from skep.api.errors import Conflict


@pytest.fixture(autouse=True)
def _private_paths(tmp_path, monkeypatch):
    monkeypatch.setattr(setup, "_DOCKER_LOGS", tmp_path / "docker/containers")
    monkeypatch.setattr(setup, "_DOCKER_PID_FILE", tmp_path / "docker.pid")


def test_running_dockerd_keeps_its_directory(tmp_path):
    (tmp_path / "dockerd").symlink_to(shutil.which("sh"))
    command = [tmp_path / "dockerd", "-c", "echo $$; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as dockerd:
        (tmp_path / "docker.pid").write_bytes(dockerd.stdout.readline())

        with pytest.raises(Conflict, match="dockerd is running"):
            setup.mount_logs(tmp_path / "logs", tmp_path / "skep")


def test_link_to_own_data_root_is_not_covered(tmp_path):
    (tmp_path / "docker").symlink_to("skep")

    with pytest.raises(Conflict, match="is in Skep's data root"):
        setup.mount_logs(tmp_path / "logs", tmp_path / "skep")
