"""Finding files, the stack's name, variables, profiles, and the choice of the dialect."""

from __future__ import annotations

import io
from pathlib import Path, PurePosixPath, PureWindowsPath

import pytest

from skep.client.compose.core.report import ComposeError
from skep.client.compose.core.values import Scope
from skep.client.compose.load import load_stack
from tests.unit.skep.client.compose.conftest import Folder, compose_file, get_container, stack_file


def test_default_file_is_found_above_the_working_directory(folder: Folder) -> None:
    folder.write("My Shop/docker-compose.yml", stack_file())
    folder.write("My Shop/docker-compose.override.yml", stack_file("user: override"))
    (folder.path / "My Shop/src").mkdir()

    spec = load_stack([], None, {}, cwd=folder.path / "My Shop/src").spec

    assert spec.Name == "myshop"
    assert spec.Services[0].TaskTemplate.ContainerSpec.User == "override"


def test_named_file_gets_no_override_file(folder: Folder) -> None:
    folder.write("compose.yaml", stack_file())
    folder.write("compose.override.yaml", stack_file("user: override"))

    assert get_container(load_stack(["compose.yaml"], "shop", {}, cwd=folder.path)).User == ""


def test_compose_file_variable_may_be_set_in_dotenv(folder: Folder) -> None:
    folder.write(".env", "COMPOSE_FILE=a.yml,b.yml\nCOMPOSE_PATH_SEPARATOR=,")
    folder.write("a.yml", stack_file("user: a"))
    folder.write("b.yml", stack_file("hostname: b"))

    container = get_container(folder.load("invalid"))

    assert (container.User, container.Hostname) == ("a", "b")


@pytest.mark.parametrize(
    ("argument", "shell", "expected"),
    [
        ("argument", {"COMPOSE_PROJECT_NAME": "variable"}, "argument"),
        (None, {"COMPOSE_PROJECT_NAME": "variable"}, "variable"),
        (None, {}, "shop"),
    ],
)
def test_stack_name_precedence(
    folder: Folder, argument: str | None, shell: dict[str, str], expected: str
) -> None:
    folder.write("compose.yaml", compose_file())

    assert load_stack([], argument, shell, cwd=folder.path).spec.Name == expected


def test_standard_input_is_read_once_although_the_dialect_changes(folder: Folder) -> None:
    stdin = io.BytesIO(compose_file("volumes: [./a:/a]").encode())

    loaded = load_stack(["-"], None, {}, cwd=folder.path, stdin=stdin)

    assert get_container(loaded).Mounts[0].Source == str(folder.path / "a")


def test_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(ComposeError, match=r"^cannot read a\.yml: No such file or directory$"):
        load_stack(["a.yml"], "shop", {}, cwd=tmp_path)


def test_env_file_flag_replaces_dotenv_and_the_shell_wins(folder: Folder) -> None:
    folder.write(".env", "A=dotenv\nD=dotenv")
    folder.write("1.env", "A=one\nB=one\nC=one")
    folder.write("2.env", "B=two\nC=two")
    text = stack_file("command: $A $B $C ${D-none}")

    loaded = folder.load(text, {"C": "shell"}, env_files=["1.env", "2.env"])

    assert get_container(loaded).Args == ["one", "two", "shell", "none"]


def test_folder_named_dotenv_is_ignored(folder: Folder) -> None:
    folder.write(".env/bin/python", "")

    assert folder.load(stack_file()).warnings == ()


def test_bind_source_keeps_the_symbolic_links_of_the_shell(
    folder: Folder, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder.write("real/compose.yaml", stack_file("volumes: [.:/a]"))
    link = folder.path / "link"
    link.symlink_to("real")
    monkeypatch.chdir(link)

    assert get_container(load_stack([], "shop", {"PWD": str(link)})).Mounts[0].Source == str(link)


@pytest.mark.parametrize(
    ("path", "on_windows", "on_macos"),
    [
        ("./a/../b.env", r"C:\shop\b.env", "/Users/a/shop/b.env"),
        ("/var/run", "/var/run", "/var/run"),
        (r"D:\data", r"D:\data", r"D:\data"),
        ("~/key", r"C:\Users\a/key", "/Users/a/key"),
    ],
)
def test_paths_resolve_on_windows_and_macos(path: str, on_windows: str, on_macos: str) -> None:
    windows = Scope(PureWindowsPath(r"C:\shop"), {"USERPROFILE": r"C:\Users\a"})
    macos = Scope(PurePosixPath("/Users/a/shop"), {"HOME": "/Users/a"})

    assert (windows.resolve_path(path), macos.resolve_path(path)) == (on_windows, on_macos)


_PROFILES = """\
services:
  web: {image: app}
  debug: {image: app, profiles: [debug], privileged: false, secrets: [key], env_file: debug.env}
secrets:
  key: {file: debug.env}
"""


def test_inactive_service_needs_none_of_its_files(folder: Folder) -> None:
    spec = folder.load(_PROFILES).spec

    assert ([service.Name for service in spec.Services], spec.Secrets) == (["shop_web"], [])


@pytest.mark.parametrize("profile", ["debug", "*"])
def test_profile_activates_its_services(folder: Folder, profile: str) -> None:
    folder.write("debug.env", "A=1")

    assert len(folder.load(_PROFILES, profiles=[profile]).spec.Services) == 2


def test_unknown_profile_is_reported(folder: Folder) -> None:
    assert folder.load(_PROFILES, profiles=["debgu"]).warnings == (
        "compose.yaml: no service has the profile debgu; did you mean debug?",
    )


@pytest.mark.parametrize(
    "rest",
    ["name: a", "version: '2.4'", "    cpus: 1", "    user: !reset", "---\nversion: '3'"],
)
def test_syntax_that_docker_rejects_selects_the_rules_of_compose(folder: Folder, rest: str) -> None:
    loaded = folder.load(stack_file("tmpfs: /run") + rest)

    assert ([mount.Target for mount in get_container(loaded).Mounts], loaded.warnings) == (
        ["/run"],
        (),
    )


def test_later_file_selects_the_dialect_of_all(folder: Folder) -> None:
    folder.write("compose.override.yaml", "name: shop")

    assert len(get_container(folder.load(stack_file("tmpfs: /run"))).Mounts) == 1


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("line_end", ["\r\n", "\r"])
def test_encodings_and_line_ends_do_not_matter(
    folder: Folder, encoding: str, line_end: str
) -> None:
    def save(text: str) -> bytes:
        return text.rstrip().replace("\n", line_end).encode(encoding)

    folder.write(".env", save("A=ä\nB=b"))
    folder.write("web.env", save("C=ü\nD=d"))

    loaded = folder.load(save(stack_file("env_file: web.env\n    user: $A$B")))

    assert (get_container(loaded).User, get_container(loaded).Env) == ("äb", ["C=ü", "D=d"])


def test_data_of_a_secret_is_not_decoded(folder: Folder) -> None:
    folder.write("key", b"\xff\xfe\r\n")

    loaded = folder.load(stack_file() + "secrets: {key: {file: key}}")

    assert loaded.spec.Secrets[0].Data == b"\xff\xfe\r\n"


def test_env_file_that_docker_rejects_is_read_as_compose_does(folder: Folder) -> None:
    folder.write("web.env", 'export A="a b"')

    assert get_container(folder.load(stack_file("env_file: web.env"))).Env == ["A=a b"]


def test_quotes_that_docker_keeps_in_an_env_file_are_reported(folder: Folder) -> None:
    folder.write("web.env", 'A=1\nB="b"')

    loaded = folder.load(stack_file("env_file: web.env"))

    assert get_container(loaded).Env == ["A=1", 'B="b"']
    assert [warning.partition(",")[0] for warning in loaded.warnings] == ["web.env:2: quotes"]


def test_env_file_can_use_the_services_own_variables(folder: Folder) -> None:
    folder.write("web.env", "B=$A")

    loaded = folder.load(compose_file("env_file: web.env\n    environment: [A=1]"))

    assert get_container(loaded).Env == ["A=1", "B=1"]
