"""The search for signatures: its limits, and the difference between a failure and a verdict."""

import asyncio
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from skep.api.errors import Unavailable
from skep.process.clock import SystemClock
from skep.registry.core.digest import digest_of
from skep.registry.port import FetchedPage
from skep.signatures.core.artifacts import MAX_PAGES, MAX_SIGNATURE_BYTES, MAX_SIGNATURES
from skep.signatures.core.errors import NotSigned, VerificationUnavailable
from skep.signatures.core.raw_signature import RawSignature
from skep.signatures.verifier import Verifier
from tests.fakes.signatures import (
    IMAGE,
    OTHER_IMAGE,
    FakeRepository,
    build_index,
    key_signer,
    new_key,
    sign_bundle,
    sign_for_tag,
)

KEY = new_key()
SIGNERS = [key_signer(KEY)]
REFERRERS = f"referrers/{IMAGE}"
REFERRERS_TAG = f"manifests/{IMAGE.replace(':', '-')}"
SIGNATURE_TAG = f"{REFERRERS_TAG}.sig"
NO_CACHE = Path("/nonexistent")

both_formats = pytest.mark.parametrize("make", [sign_for_tag, sign_bundle])


async def verify(repository, **options):
    verifier = Verifier(SystemClock(), NO_CACHE, **options)
    return await verifier.verify_image(repository, IMAGE, SIGNERS)


async def refusal(repository):
    with pytest.raises(NotSigned) as error:
        await verify(repository)
    return error.value


def blob_path(proof):
    return f"blobs/{digest_of(proof.content)}"


def next_page(query):
    return f'<https://elsewhere.invalid/v2/other/tags/list?{query}>; rel="next"'


async def test_image_without_signatures_is_not_signed():
    assert (await refusal(FakeRepository())).message == "no signature was found"


@both_formats
async def test_stored_proof_verifies_without_the_registry_but_only_for_its_image(make):
    verified = await verify(FakeRepository(make(KEY)))
    proof = msgspec.json.decode(msgspec.json.encode(verified.proof), type=RawSignature)
    verifier = Verifier(SystemClock(), NO_CACHE)

    assert await verifier.verify_stored(proof, IMAGE, SIGNERS) == verified
    with pytest.raises(NotSigned, match="signs another image"):
        await verifier.verify_stored(proof, OTHER_IMAGE, SIGNERS)
    with pytest.raises(NotSigned, match="not made with a trusted key"):
        await verifier.verify_stored(proof, IMAGE, [key_signer(new_key())])


async def test_three_lists_are_requested_at_once():
    repository, barrier = FakeRepository(), asyncio.Barrier(3)

    async def wait_for_the_others():
        await barrier.wait()

    for path in (REFERRERS, REFERRERS_TAG, SIGNATURE_TAG):
        repository.documents[path] = wait_for_the_others

    assert (await refusal(repository)).reasons == ()


async def test_referrers_are_found_on_later_pages_whatever_their_listed_type():
    repository = FakeRepository(sign_bundle(KEY))
    index = build_index([{**repository.referrers[0], "artifactType": "text/plain"}])
    del repository.documents[REFERRERS_TAG]
    repository.documents[REFERRERS] = FetchedPage(build_index([]), next_page("last=a"))
    repository.documents[f"{REFERRERS}?last=a"] = FetchedPage(index)

    assert (await verify(repository)).signer == "release"


@pytest.mark.parametrize("path", [REFERRERS, REFERRERS_TAG, SIGNATURE_TAG, "blob"])
async def test_failure_of_the_registry_is_no_verdict(path):
    proof = sign_bundle(new_key())
    repository = FakeRepository(proof)
    repository.documents[blob_path(proof) if path == "blob" else path] = Unavailable("down")

    with pytest.raises(Unavailable, match="down"):
        await verify(repository)


async def test_registry_that_does_not_answer_is_no_verdict():
    repository = FakeRepository()
    repository.documents[REFERRERS] = asyncio.Event().wait

    with pytest.raises(VerificationUnavailable, match="did not deliver the signatures within"):
        await verify(repository, search_timeout_s=0.01)


@pytest.mark.parametrize(
    ("make", "silent"),
    [(sign_for_tag, (REFERRERS, REFERRERS_TAG)), (sign_bundle, (REFERRERS, SIGNATURE_TAG))],
)
async def test_accepted_signature_does_not_wait_for_the_other_lists(make, silent):
    """A list that a mirror lacks is requested from Docker Hub, which a firewall may hide."""
    repository = FakeRepository(make(KEY))
    repository.documents |= dict.fromkeys(silent, asyncio.Event().wait)
    tasks = asyncio.all_tasks()

    async with asyncio.timeout(10):
        assert (await verify(repository, search_timeout_s=3600)).signer == "release"
    assert asyncio.all_tasks() == tasks


async def test_referrer_in_both_lists_is_read_once():
    repository = FakeRepository(sign_bundle(new_key()))
    repository.documents[REFERRERS] = repository.documents[REFERRERS_TAG]

    assert len((await refusal(repository)).reasons) == 1


@both_formats
@pytest.mark.parametrize("fault", [None, FetchedPage(b"other"), Unavailable("down")])
async def test_unreadable_signature_hides_no_good_one(make, fault):
    bad, good = make(KEY, OTHER_IMAGE), make(KEY)
    repository = FakeRepository(bad, good, bad)
    repository.documents[blob_path(bad)] = fault
    repository.documents[REFERRERS] = FetchedPage(b"<html>")

    assert (await verify(repository)).proof == good


async def test_endless_pages_are_cut_off():
    repository = FakeRepository()
    for path in (REFERRERS, f"{REFERRERS}?again"):
        repository.documents[path] = FetchedPage(build_index([]), next_page("again"))

    error = await refusal(repository)

    assert error.reasons == ("the list of referrers: only its first 10 pages were read",)
    assert len(repository.requests) == MAX_PAGES + 2


@pytest.mark.parametrize(("make", "requests_each"), [(sign_for_tag, 1), (sign_bundle, 2)])
async def test_long_lists_of_signatures_are_cut_off_after_the_newest(make, requests_each):
    stranger = new_key()
    bad = [make(stranger, annotations={"n": number}) for number in range(300)]
    repository = FakeRepository(*bad)

    error = await refusal(repository)

    assert "only 100 were read" in error.message
    assert error.message.endswith("; and 96 more")
    assert len(repository.requests) == 3 + MAX_SIGNATURES * requests_each
    assert (await verify(FakeRepository(*bad, make(KEY)))).signer == "release"


async def test_other_artifacts_do_not_crowd_out_a_signature():
    repository = FakeRepository(sign_bundle(KEY))
    sboms = [
        {"digest": digest_of(b"%d" % number), "size": 1, "artifactType": "application/spdx+json"}
        for number in range(300)
    ]
    repository.documents[REFERRERS] = FetchedPage(build_index(sboms))

    assert (await verify(repository)).signer == "release"


@both_formats
async def test_huge_signature_is_not_downloaded(make):
    proof = make(KEY, annotations={"padding": "x" * MAX_SIGNATURE_BYTES})
    repository = FakeRepository(proof)

    assert "larger than the limit of 128 KiB" in (await refusal(repository)).message
    assert blob_path(proof) not in repository.requests


@pytest.mark.parametrize(
    ("path", "content", "reason"),
    [
        ("blob", b" " * (1 << 20), "larger than the limit of 128 KiB"),
        ("blob", b"other", "does not match its digest"),
        (REFERRERS, b" " * (5 << 20), "larger than the limit of 4096 KiB"),
        (SIGNATURE_TAG, b'{"layers":[%b{}]}' % (b"{}," * 100_000), "too many values"),
        (SIGNATURE_TAG, build_index([]), "it is not a manifest"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_documents_that_are_too_large_or_wrong_are_rejected(path, content, reason):
    proof = sign_bundle(new_key())
    repository = FakeRepository(proof)
    repository.documents[blob_path(proof) if path == "blob" else path] = FetchedPage(content)

    assert reason in (await refusal(repository)).message


async def test_text_from_a_signature_is_escaped_and_shortened():
    proof = sign_bundle(KEY, kind="\x1b[2J" + "x" * 50_000)

    error = await refusal(FakeRepository(proof, replace(proof, content=b"\n")))

    assert r"attestation (\x1b[2Jxxx" in error.message
    assert len(error.message) < 1000


@given(st.sampled_from([REFERRERS_TAG, SIGNATURE_TAG]), st.integers(0, 600), st.binary(max_size=4))
def test_malformed_manifest_gives_a_verdict_and_never_an_exception(path, position, damage):
    stranger = new_key()
    repository = FakeRepository(sign_for_tag(stranger), sign_bundle(stranger))
    body = repository.documents[path].body
    repository.documents[path] = FetchedPage(body[:position] + damage + body[position + 1 :])

    assert asyncio.run(refusal(repository)).reasons


@both_formats
async def test_other_artifacts_are_read_only_without_an_accepted_signature(make):
    sboms = [
        {
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "artifactType": "application/spdx+json",
            "digest": digest_of(bytes([number])),
            "size": 1,
        }
        for number in range(3)
    ]
    paths = {f"manifests/{sbom['digest']}" for sbom in sboms}
    accepted, rejected = FakeRepository(make(KEY)), FakeRepository(make(new_key()))
    for repository in (accepted, rejected):
        repository.documents[REFERRERS] = FetchedPage(build_index(sboms))

    await verify(accepted)
    await refusal(rejected)

    assert paths.isdisjoint(accepted.requests)
    assert paths <= set(rejected.requests)
