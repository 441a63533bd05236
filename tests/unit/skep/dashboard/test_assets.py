"""Caching, compression and confinement of the built files."""

import gzip
from pathlib import Path

import pytest

from skep.api.errors import NotFound
from skep.dashboard.assets import STATIC_DIR, load_file


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "assets").mkdir()
    for name in ("index.html", "private.js", "assets/main-1.js"):
        (tmp_path / name).write_text(name)
    return tmp_path


@pytest.mark.parametrize("page", ["", "services/web.js", "private.js", "../private.js"])
def test_every_page_is_the_uncached_index(page: str, folder: Path) -> None:
    response = load_file(f"/dashboard/{page}", {}, folder)

    assert (response.body, dict(response.headers)["Cache-Control"]) == (b"index.html", "no-cache")


@pytest.mark.parametrize(
    ("accepted", "is_gzip"), [("gzip, br", True), ("gzip;q=0.5", True), ("gzip;q=0", False)]
)
def test_asset_is_immutable_and_compressed_on_request(accepted, is_gzip, folder: Path) -> None:
    response = load_file("/dashboard/assets/main-1.js", {"accept-encoding": accepted}, folder)

    assert "immutable" in dict(response.headers)["Cache-Control"]
    assert (("Content-Encoding", "gzip") in response.headers) == is_gzip
    assert (gzip.decompress(response.body) if is_gzip else response.body) == b"assets/main-1.js"


@pytest.mark.parametrize("name", ["", "old.js", "../private.js", "..\\private.js", "a\0.js"])
def test_other_assets_are_not_found(name: str, folder: Path) -> None:
    with pytest.raises(NotFound):
        load_file(f"/dashboard/assets/{name}", {}, folder)


def test_every_built_file_is_served() -> None:
    files = [file for file in STATIC_DIR.rglob("*") if file.is_file()]

    assert STATIC_DIR / "index.html" in files
    for file in files:
        path = f"/dashboard/{file.relative_to(STATIC_DIR)}"
        assert load_file(path, {}).body == file.read_bytes()
