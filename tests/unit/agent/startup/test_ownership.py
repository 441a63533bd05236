"""One daemon per data root."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from agent.startup.core.root_claim import ForeignDirectory
from agent.startup.ownership import (
    DataRootInaccessible,
    DataRootInUse,
    NotAPidFile,
    RemappedRoot,
    lock_data_root,
    write_pid_file,
)


def test_second_daemon_is_refused_naming_holder_and_root(tmp_path: Path) -> None:
    data_root = tmp_path / "data"

    with (
        lock_data_root(data_root, tmp_path / "exec"),
        pytest.raises(
            DataRootInUse, match=rf"process {os.getpid()}\) uses the data root {data_root}"
        ),
    ):
        lock_data_root(data_root, tmp_path / "exec2").__enter__()


def test_data_root_is_free_again_after_its_daemon(tmp_path: Path) -> None:
    for _ in range(2):
        with lock_data_root(tmp_path / "data", tmp_path / "exec"):
            pass


def test_other_users_cannot_traverse_data_root(tmp_path: Path) -> None:
    """Set-uid programs in layers must stay out of reach (CVE-2021-41091)."""
    with lock_data_root(tmp_path / "data", tmp_path / "exec"):
        mode = (tmp_path / "data").stat().st_mode

    assert mode & 0o007 == 0


def test_pid_file_lives_as_long_as_the_daemon(tmp_path: Path) -> None:
    path = tmp_path / "run" / "skep.pid"

    with write_pid_file(path):
        assert f"{os.getpid()}\n" == path.read_text()

    assert not path.exists()


@pytest.mark.parametrize("content", ["", "1\n", "4194305\n"])
def test_stale_pid_file_is_overwritten(tmp_path: Path, content: str) -> None:
    path = tmp_path / "skep.pid"
    path.write_text(content)

    with write_pid_file(path):
        assert f"{os.getpid()}\n" == path.read_text()


def test_a_file_that_names_no_process_is_not_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "notes"
    path.write_text("milk, eggs")

    with pytest.raises(NotAPidFile, match="it is not overwritten"):
        write_pid_file(path).__enter__()

    assert path.read_text() == "milk, eggs"


def test_another_data_root_is_refused_while_containers_run(tmp_path: Path) -> None:
    """Its daemon would take the running containers for leftovers, and stop them."""
    exec_root = tmp_path / "exec"
    with lock_data_root(tmp_path / "data", exec_root):
        (exec_root / "containers" / "abc").mkdir(parents=True)

    with pytest.raises(DataRootInUse, match="start the daemon as before"):
        lock_data_root(tmp_path / "other", exec_root).__enter__()
    with lock_data_root(tmp_path / "data", exec_root):
        pass


def test_remapped_root_user_must_be_able_to_traverse_parents(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    remapped = RemappedRoot(tmp_path / "data" / "7.7", 4_000_007, os.getegid())

    with pytest.raises(DataRootInaccessible, match=r"allowing 'o\+x' permissions"):
        lock_data_root(tmp_path / "data", tmp_path / "exec", remapped).__enter__()


@pytest.mark.parametrize("name", ["data", "exec"])
def test_foreign_directory_is_refused_and_untouched(tmp_path: Path, name: str) -> None:
    """Another engine's data root has the same subdirectories, which a start would clear."""
    foreign = tmp_path / name
    (foreign / "containers" / "abc").mkdir(parents=True)
    (foreign / "swarm").mkdir()
    foreign.chmod(0o755)

    with pytest.raises(ForeignDirectory, match=rf"{name}-root: {foreign} .* containers, swarm\."):
        lock_data_root(tmp_path / "data", tmp_path / "exec").__enter__()

    assert sorted(path.name for path in foreign.iterdir()) == ["containers", "swarm"]
    assert foreign.stat().st_mode & 0o777 == 0o755
    assert [path.name for path in tmp_path.iterdir()] == [name]


def test_data_root_of_the_first_release_opens(tmp_path: Path) -> None:
    """Its only mark is engine.db."""
    for name in ("engine.db", "containers/abc/hosts", "swarm/node.json", "notes.txt"):
        path = tmp_path / "data" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    with lock_data_root(tmp_path / "data", tmp_path / "exec"):
        pass


def test_remapped_data_root_of_the_first_release_opens_with_and_without_remapping(
    tmp_path: Path,
) -> None:
    data_root = tmp_path / "data"
    part = data_root / "7.7"
    part.mkdir(parents=True)
    for path in (data_root / "daemon.lock", part / "engine.db"):
        path.touch()

    for remapped in (RemappedRoot(part, os.geteuid(), os.getegid()), None):
        with lock_data_root(data_root, tmp_path / "exec", remapped):
            pass


def test_foreign_remapped_root_is_refused(tmp_path: Path) -> None:
    (tmp_path / "data" / "7.7" / "containers").mkdir(parents=True)
    remapped = RemappedRoot(tmp_path / "data" / "7.7", os.geteuid(), os.getegid())

    with pytest.raises(ForeignDirectory, match=r"it holds 7\.7\."):
        lock_data_root(tmp_path / "data", tmp_path / "exec", remapped).__enter__()


def test_lost_and_found_and_sockets_are_not_foreign(tmp_path: Path) -> None:
    """Systemd creates its sockets before the daemon starts; a new file system has lost+found."""
    (tmp_path / "data" / "lost+found").mkdir(parents=True)
    (tmp_path / "exec").mkdir()

    with socket.socket(socket.AF_UNIX) as waiting:
        waiting.bind(str(tmp_path / "exec" / "api.sock"))
        with lock_data_root(tmp_path / "data", tmp_path / "exec"):
            assert (tmp_path / "data" / "engine.db").exists()


@pytest.mark.parametrize("files", [[], ["keeper.spec", "nested/nested.sock"]])
def test_plugin_may_create_the_exec_root_first(tmp_path: Path, files: list[str]) -> None:
    plugins = tmp_path / "skep/plugins"
    (plugins / "nested").mkdir(parents=True)
    for name in files:
        (plugins / name).touch()

    with lock_data_root(tmp_path / "data", tmp_path / "skep"):
        assert [name for name in files if (plugins / name).exists()] == files


@pytest.mark.parametrize(
    ("exec_root", "file"),
    [
        ("docker", "docker/plugins/keeper.sock"),
        ("link", "docker/plugins/keeper.sock"),
        ("editor", "editor/plugins/spell.py"),
    ],
)
def test_other_programs_plugins_are_no_exec_root(tmp_path: Path, exec_root: str, file: str) -> None:
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).touch()
    (tmp_path / "link").symlink_to("docker")

    with pytest.raises(ForeignDirectory, match="it holds plugins"):
        lock_data_root(tmp_path / "data", tmp_path / exec_root).__enter__()
