"""The trusted root comes from a TUF repository on loopback, and is cached."""

import time

import pytest
from msgspec.structs import replace

from skep.signatures.core.errors import VerificationUnavailable
from skep.signatures.keyless.tuf_cache import fetch_trusted_root
from tests.support.private_sigstore import serve_tuf

HOUR_S = 3600


@pytest.fixture
def mirror(tmp_path):
    with serve_tuf(tmp_path / "mirror", "first") as repository:
        yield repository


@pytest.fixture
def fetch(tmp_path, mirror):
    start_s = time.time()
    return lambda hours, instance=mirror.instance: fetch_trusted_root(
        instance, tmp_path / "cache", start_s + hours * HOUR_S
    )


def test_new_trusted_root_arrives_after_an_hour(mirror, fetch):
    assert fetch(0) == ("first", "")
    mirror.publish("second")

    assert fetch(0.9) == ("first", "")
    assert fetch(1.1) == ("second", "")


def test_cached_root_outlasts_an_outage_until_the_metadata_expires(mirror, fetch):
    fetch(0)
    (mirror.directory / "timestamp.json").unlink()

    text, warning = fetch(2)

    assert (text, mirror.url in warning) == ("first", True)
    with pytest.raises(VerificationUnavailable, match="cannot get Sigstore's trusted root"):
        fetch(8 * 24)


def test_mirror_cannot_return_to_an_older_version(mirror, fetch):
    timestamp = mirror.directory / "timestamp.json"
    old = timestamp.read_bytes()
    mirror.publish("second")
    fetch(0)
    timestamp.write_bytes(old)

    assert fetch(2)[0] == "second"


def test_altered_trusted_root_is_refused(mirror, fetch):
    next((mirror.directory / "targets").iterdir()).write_text("other")

    with pytest.raises(VerificationUnavailable, match="hash"):
        fetch(0)


def test_mirror_under_another_first_root_is_refused_despite_the_cache(tmp_path, mirror, fetch):
    fetch(0)
    with serve_tuf(tmp_path / "other", "other") as other:
        instance = replace(other.instance, TUFMirror=mirror.url)

    with pytest.raises(VerificationUnavailable, match="signed by 0/1 keys"):
        fetch(0, instance)


def test_mirror_without_a_first_root_must_be_that_of_the_public_instance(mirror, fetch):
    with pytest.raises(VerificationUnavailable, match="signed by 0/"):
        fetch(0, replace(mirror.instance, TUFRoot=""))


def test_damaged_cache_is_replaced(tmp_path, fetch):
    fetch(0)
    next((tmp_path / "cache").glob("*/cache.json")).write_text("{")

    assert fetch(0) == ("first", "")
