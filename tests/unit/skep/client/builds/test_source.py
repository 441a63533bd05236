"""The files of a build's context, and the digest of its inputs."""

import os
import shutil
import stat

import pytest

from skep.api.errors import InvalidArgument
from skep.api.patterns import wildcards
from skep.api.types.deploys.stack_builds import BuildSettings
from skep.client.builds import hash_cache, scan
from skep.client.builds.source import read_source
from skep.client.compose.core.builds import BuildDefinition


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write(tmp_path / "app", {"Dockerfile": "FROM a\nCOPY src /", "src/main": "1", "notes": "1"})
    return tmp_path / "app"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def read(root, settings=None, **options):
    directories = {"context": str(root)}
    settings = settings or BuildSettings()
    return read_source(BuildDefinition(settings=settings, directories=directories, **options))


def list_paths(root, **options):
    return [os.fsdecode(entry.Path) for entry in read(root, **options).contexts[0].Entries]


def test_digest_ignores_the_checkout_times_unread_files_and_values_of_secrets(root):
    clone = shutil.copytree(root, root.parent / "clone")
    write(clone, {"notes": "2", ".git/index": "2"})
    os.utime(clone / "src/main", (1, 1))

    first = read(root, secrets={"key": b"1"})
    second = read(clone, BuildSettings(Pull=True), secrets={"key": b"2"})

    assert first.compute_digest() == second.compute_digest()


@pytest.mark.parametrize(
    "change",
    [
        lambda root: write(root, {"src/main": "2"}),
        lambda root: write(root, {"Dockerfile": "FROM b\nCOPY src /"}),
        lambda root: (root / "src/main").chmod(0o700),
        lambda root: (root / "src/empty").mkdir(),
        lambda root: (root / "src/link").symlink_to("main"),
        lambda root: os.rename(root / "src/main", root / "src/other"),
    ],
)
def test_digest_covers_the_files(root, change):
    before = read(root).compute_digest()

    change(root)

    assert read(root).compute_digest() != before


def test_digest_covers_the_options(root):
    settings = [BuildSettings(), BuildSettings(Args={"A": "1"}), BuildSettings(Target="a")]

    assert len({read(root, each).compute_digest() for each in settings}) == 3


@pytest.mark.parametrize("has_re2", [True, False])
def test_ignore_file_applies_with_its_exceptions(root, monkeypatch, has_re2):
    if not has_re2:
        monkeypatch.setattr(wildcards, "HAS_RE2", False)
    ignore = "\ufeff**/*.log\r\n# comment\r\nvendor\r\n!vendor/a/keep\r\n[.D]*\r\nnot?s\r\n"
    files = dict.fromkeys(("src/a.log", "vendor/a/keep", "vendor/a/other", "vendor/b/other"), "")
    write(root, {**files, "Dockerfile": "COPY . .", ".dockerignore": ignore})

    assert list_paths(root) == ["src", "src/main", "vendor", "vendor/a", "vendor/a/keep"]


def test_own_ignore_file_of_a_dockerfile_takes_precedence(root):
    write(root, {".dockerignore": "src", "Dockerfile.dockerignore": ""})

    assert list_paths(root) == ["src", "src/main"]


def test_wildcards_select_files_in_subdirectories(root):
    write(root, {"a/x.json": "", "b/y.txt": ""})

    assert list_paths(root, inline="COPY */*.json /") == ["a", "a/x.json"]


def test_link_in_a_used_path_selects_the_whole_context_and_is_not_followed(root):
    (root / "current").symlink_to("src")

    paths = list_paths(root, inline="COPY current/main /")

    assert paths == ["Dockerfile", "current", "notes", "src", "src/main"]


def test_secrets_and_pipes_are_left_out_with_a_warning(root):
    write(root, {"src/token": "hush"})
    os.mkfifo(root / "src/pipe")

    source = read(root, secret_files=(str(root / "src/token"),))

    assert [entry.Path for entry in source.contexts[0].Entries] == [b"src", b"src/main"]
    assert [text.split()[0] for text in source.warnings] == ["src/pipe", "src/token"]


def test_missing_context_or_dockerfile_and_too_many_files_are_refused(root, monkeypatch):
    with pytest.raises(InvalidArgument, match="is not a directory"):
        read(root / "missing")
    with pytest.raises(InvalidArgument, match=r"there is no .*src/Dockerfile"):
        read(root / "src")
    monkeypatch.setattr(scan, "MAX_CONTEXT_FILES", 1)
    with pytest.raises(InvalidArgument, match="more than 1 files"):
        read(root)


@pytest.mark.parametrize(("mode", "expected"), [(0o666, 0o755), (0o444, 0o555)])
def test_files_from_windows_are_executable(mode, expected):
    assert scan.get_permissions(stat.S_IFREG, stat.S_IFREG | mode, "win32") == expected


def test_cached_hash_is_used_until_the_file_is_replaced(root, monkeypatch):
    monkeypatch.setattr(hash_cache, "_MIN_COST_BYTES", 0)
    monkeypatch.setattr(hash_cache, "_MIN_AGE_NS", -(10**10))
    before = read(root).compute_digest()
    with monkeypatch.context() as patch:
        patch.setattr(scan, "_hash_file", lambda _: b"read again")
        assert read(root).compute_digest() == before

    write(root, {"new": "2"})
    shutil.copystat(root / "src/main", root / "new")
    os.rename(root / "new", root / "src/main")

    assert read(root).compute_digest() != before


@pytest.mark.parametrize(("ref", "expected"), [("main", True), ("a" * 40 + ":app", False)])
def test_remote_context_may_change_unless_it_names_a_commit(ref, expected):
    settings = BuildSettings(Remote=f"https://example.com/app.git#{ref}")

    source = read_source(BuildDefinition(settings=settings, directories={}))

    assert source.may_change_unseen is expected
