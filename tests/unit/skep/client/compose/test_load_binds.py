"""The bind mounts of a project, in a stack with the defaults 0.4.0."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from msgspec import UNSET

from skep.api.types.containers import BindOptions, Mount
from skep.client.compose.core.report import ComposeError
from skep.client.compose.load import LoadedStack
from tests.unit.skep.client.compose.conftest import Folder, get_container, stack_file

_CREATE = BindOptions(CreateMountpoint=True)


def _bind(*mounts: str) -> str:
    return stack_file(f"volumes: [{', '.join(mounts)}]")


def _list_files(loaded: LoadedStack) -> dict[str, tuple[str, bytes]]:
    """Return the kind and data of each file of the service, by its path in the container."""
    data = {content.Name: content.Data for content in (*loaded.spec.Secrets, *loaded.spec.Configs)}
    container = get_container(loaded)
    return {
        **{r.File.Name: ("secret", data[r.SecretName]) for r in container.Secrets},
        **{r.File.Name: ("config", data[r.ConfigName]) for r in container.Configs},
    }


@pytest.mark.parametrize("placeholder", [None, "data/.gitkeep"])
@pytest.mark.parametrize("mount", ["./data:/data", "'${PWD}/data:/data'"])
def test_missing_or_empty_folder_is_created(
    folder: Folder, mount: str, placeholder: str | None
) -> None:
    if placeholder:
        folder.write(placeholder, "")

    loaded = folder.load_new(_bind(mount), {"PWD": str(folder.path)})

    source = f"{folder.path}/data"
    expected = Mount(Type="bind", Source=source, Target="/data", BindOptions=_CREATE)
    assert get_container(loaded).Mounts == [expected]
    assert (loaded.hazards, loaded.project.Folders) == ((), ("data",))


def test_absolute_path_is_the_nodes_even_if_the_client_has_it(folder: Folder) -> None:
    folder.write("app.conf", "a")

    loaded = folder.load_new(_bind(f"{folder.path}/app.conf:/app.conf:ro"))

    assert [mount.BindOptions for mount in get_container(loaded).Mounts] == [_CREATE]
    assert (loaded.spec.Configs, loaded.hazards) == ([], ())


def test_deploy_from_another_checkout_has_the_same_specs(tmp_path: Path) -> None:
    text, first, second = (
        _bind("./data:/data", "./a.conf:/a.conf"),
        Folder(tmp_path / "a"),
        Folder(tmp_path / "b"),
    )
    for checkout, mode in ((first, 0o644), (second, 0o664)):
        checkout.write("a.conf", "a")
        (checkout.path / "a.conf").chmod(mode)
    deployed = first.load_new(text)

    assert second.load_after(deployed, text).spec == deployed.spec


def test_folder_that_tasks_have_filled_stays_a_bind_mount(folder: Folder) -> None:
    text = _bind("./conf:/etc/app")
    deployed = folder.load_new(text)
    folder.write("conf/generated.conf", "by the task")

    loaded = folder.load_after(deployed, text)

    assert loaded.spec == deployed.spec
    assert "add :ro" in loaded.hazards[0].Remedy


@pytest.mark.parametrize(
    ("name", "data", "kind"),
    [
        ("nginx.conf", b"a", "config"),
        (".env", b"A=b", "secret"),
        ("prod.env", b"A=b", "secret"),
        ("tls.pem", b"-----BEGIN PRIVATE KEY-----", "secret"),
        ("store.p12", b"\0\1", "secret"),
        ("secrets/db", b"a", "secret"),
    ],
)
def test_file_travels_as_a_config_or_a_secret(
    folder: Folder, name: str, data: bytes, kind: str
) -> None:
    folder.write(name, data)

    loaded = folder.load_new(_bind(f"./{name}:/app/file"))

    assert _list_files(loaded) == {"/app/file": (kind, data)}
    assert (get_container(loaded).Mounts, loaded.hazards, loaded.warnings) == ([], (), ())


def test_private_file_is_a_secret_of_the_services_user(folder: Folder) -> None:
    folder.write("a.conf", "a")
    (folder.path / "a.conf").chmod(0o640)

    loaded = folder.load_new(stack_file("user: '70:71'\n    volumes: [./a.conf:/a.conf]"))

    (secret,) = get_container(loaded).Secrets
    assert (secret.File.UID, secret.File.GID, secret.File.Mode) == ("70", "71", 0o640)


def test_folder_hides_the_images_files_and_yields_to_inner_mounts(folder: Folder) -> None:
    for name in ("conf/a", "conf/b", "conf/cache/c", "other"):
        folder.write(name, name)
    (folder.path / "conf/empty").mkdir()

    loaded = folder.load_new(
        _bind("'./conf:/etc/app/:ro,z'", "./other:/etc/app/b", "/etc/app/cache")
    )

    assert _list_files(loaded) == {
        "/etc/app/a": ("config", b"conf/a"),
        "/etc/app/b": ("config", b"other"),
    }
    assert [(m.Type, m.Target, m.ReadOnly) for m in get_container(loaded).Mounts] == [
        ("tmpfs", "/etc/app", True),
        ("tmpfs", "/etc/app/empty", True),
        ("volume", "/etc/app/cache", UNSET),
    ]
    assert loaded.warnings == ()


@pytest.mark.parametrize(
    ("target", "is_read_only"),
    [
        ("/docker-entrypoint-initdb.d", False),
        ("/etc/nginx/conf.d", False),
        ("/app/config", True),
        ("/srv:ro", True),
    ],
)
def test_folder_of_settings_travels(folder: Folder, target: str, *, is_read_only: bool) -> None:
    folder.write("db/1.sql", "a")

    loaded = folder.load_new(_bind(f"./db:{target}"))

    assert [*_list_files(loaded).values()] == [("config", b"a")]
    assert [bool(mount.ReadOnly) for mount in get_container(loaded).Mounts] == [is_read_only]


@pytest.mark.parametrize(
    ("files", "mount", "reason"),
    [
        ({"data/PG_VERSION": "17"}, "./data:/var/lib/postgresql/data", "may write"),
        ({"config/a.xml": "a"}, "./config:/config", "may write"),
        ({"src/main.py": "a"}, "./src:/app", "may write"),
        ({"acme.json": "{}"}, "./acme.json:/acme.json", "may write"),
        ({"state": ""}, "./state:/state", "may write"),
        ({"app.db": "a"}, "./app.db:/app.db", "may write"),
        ({"a.conf": "a"}, "./a.conf:/a.conf:rw", "may write"),
        ({"big": "a" * 512_000}, "./big:/big:ro", "not smaller than 500 KiB"),
        ({f"d/{n}": "a" for n in range(65)}, "./d:/d:ro", "more than 64"),
        ({".git/HEAD": "a"}, ".:/app:ro", "Git repository"),
    ],
)
def test_source_that_cannot_travel_gets_a_hazard_and_no_empty_folder(
    folder: Folder, files: dict[str, str], mount: str, reason: str
) -> None:
    for name, text in files.items():
        folder.write(name, text)

    loaded = folder.load_new(_bind(mount))

    (hazard,) = loaded.hazards
    assert hazard.Object == "service shop_web"
    assert hazard.Message.startswith("compose.yaml:4: .")
    assert reason in hazard.Message
    assert [(m.Type, m.BindOptions) for m in get_container(loaded).Mounts] == [("bind", UNSET)]


def test_reader_of_a_written_folder_gets_no_copy(folder: Folder) -> None:
    folder.write("uploads/a", "a")
    text = _bind("./uploads:/u:ro") + "  app: {image: app, volumes: [./uploads:/u]}\n"

    loaded = folder.load_new(text)

    assert (loaded.spec.Configs, len(loaded.hazards)) == ([], 2)


def test_link_out_of_a_folder_and_a_pipe_are_not_read(folder: Folder) -> None:
    folder.write("private", "a")
    folder.write("conf/a", "a")
    (folder.path / "conf/link").symlink_to("../private")
    os.mkfifo(folder.path / "pipe")

    loaded = folder.load_new(_bind("./conf:/conf:ro", "./pipe:/pipe:ro"))

    assert (_list_files(loaded), len(loaded.hazards)) == ({}, 2)


def test_files_past_the_stacks_limit_get_a_hazard(folder: Folder) -> None:
    for name in "ab":
        folder.write(name, "a" * 400_000)

    loaded = folder.load_new(_bind("./a:/a", "./a:/again", "./b:/b"))

    assert [*_list_files(loaded)] == ["/a", "/again"]
    assert "a stack sends at most" in loaded.hazards[0].Message


@pytest.mark.parametrize(
    "mount", ["~/.ssh:/ssh:ro", "./nginx.conf:/n.conf", "{type: bind, source: ./d, target: /d}"]
)
def test_home_folder_and_missing_file_get_a_hazard(folder: Folder, mount: str) -> None:
    folder.write(".ssh/id_rsa", "key")

    loaded = folder.load_new(_bind(mount), {"HOME": str(folder.path)})

    assert (_list_files(loaded), len(loaded.hazards)) == ({}, 1)


@pytest.mark.parametrize("exists", [False, True])
def test_home_folder_without_files_is_created_without_a_hazard(
    folder: Folder, exists: bool
) -> None:
    if exists:
        (folder.path / "state").mkdir()

    loaded = folder.load_new(_bind("~/state:/state"), {"HOME": str(folder.path)})

    assert [mount.BindOptions for mount in get_container(loaded).Mounts] == [_CREATE]
    assert loaded.hazards == ()


@pytest.mark.parametrize("name", ["healthchecks", "pipeline"])
def test_folder_of_checks_or_pipelines_travels(folder: Folder, name: str) -> None:
    folder.write(f"{name}/main", "a")

    assert [*_list_files(folder.load_new(_bind(f"./{name}:/{name}")))] == [f"/{name}/main"]


@pytest.mark.parametrize(("source", "count"), [("vol", 0), ("./data", 1)])
def test_selinux_options_get_one_warning_and_only_on_binds(
    folder: Folder, source: str, count: int
) -> None:
    loaded = folder.load_new(_bind(f"{source}:/a:z", f"{source}:/b:Z") + "volumes: {vol: }")

    assert ["selinux-enabled" in warning for warning in loaded.warnings] == [True] * count


def test_whole_project_gets_the_advice_to_mount_its_parts(folder: Folder) -> None:
    (hazard,) = folder.load_new(_bind(".:/sources")).hazards

    assert hazard.Remedy.startswith("mount only the files and folders in it")


def test_existing_stack_keeps_its_bind_mounts(folder: Folder) -> None:
    folder.write("a.conf", "a")

    loaded = folder.load(_bind("./a.conf:/a.conf", "./data:/data/"))

    assert get_container(loaded).Mounts == [
        Mount(Type="bind", Source=f"{folder.path}/a.conf", Target="/a.conf"),
        Mount(Type="bind", Source=f"{folder.path}/data", Target="/data/"),
    ]


def test_relative_device_of_a_volume_is_in_the_stacks_directory(folder: Folder) -> None:
    volumes = "volumes: {vol: {driver_opts: {type: none, o: bind, device: ./data}}}"

    loaded = folder.load_new(_bind("vol:/data") + volumes)

    (mount,) = get_container(loaded).Mounts
    assert mount.VolumeOptions.DriverConfig.Options["device"] == f"{folder.path}/data"
    assert [hazard.Object for hazard in loaded.hazards] == ["volume shop_vol"]


def test_options_of_another_type_are_left_out(folder: Folder) -> None:
    loaded = folder.load_new(
        _bind("/a:/a:nocopy", "{type: bind, source: /b, target: /b, volume: {}}")
    )

    assert [mount.VolumeOptions for mount in get_container(loaded).Mounts] == [UNSET, UNSET]
    assert len(loaded.warnings) == 1


def test_option_in_place_of_the_target_is_refused(folder: Folder) -> None:
    with pytest.raises(ComposeError, match=r"compose\.yaml:4: .* must be absolute"):
        folder.load_new(_bind("/data:ro"))
