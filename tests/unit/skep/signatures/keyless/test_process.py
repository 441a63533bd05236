"""Keyless signatures, verified by the real library in its child process."""

import asyncio
import json
import os
import select
import signal
import sys
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path

import pytest
from msgspec.structs import replace

from skep.api.errors import Unsupported
from skep.api.types.distribution.trust import SigstoreInstance
from skep.process.clock import SystemClock
from skep.process.tasks import cancel
from skep.signatures.core.errors import NotSigned, VerificationUnavailable
from skep.signatures.core.raw_signature import SignatureFormat, VerifiedSignature
from skep.signatures.keyless.process import check_installed
from skep.signatures.verifier import Verifier
from tests.fakes.signatures import (
    IMAGE,
    OTHER_IMAGE,
    FakeRepository,
    key_signer,
    new_key,
    sign_bundle,
    to_json,
)
from tests.support.private_sigstore import (
    IDENTITY,
    PrivateSigstore,
    find_sigstore_pids,
    keyless_signer,
)
from tests.support.waiting import wait_until

SIGSTORE = PrivateSigstore()
SIGNER = keyless_signer(SIGSTORE.instance)
TAG, BUNDLE = SignatureFormat.COSIGN_TAG, SignatureFormat.COSIGN_BUNDLE
LOG_ENTRY = "dev.sigstore.cosign/bundle"


@pytest.fixture
def verify(tmp_path):
    verifier = Verifier(SystemClock(), tmp_path)
    return lambda *proofs, signers=(SIGNER,): verifier.verify_image(
        FakeRepository(*proofs), IMAGE, signers
    )


def read_entry(proof):
    if proof.format is TAG:
        return json.loads(proof.annotations[LOG_ENTRY])
    return json.loads(proof.content)["verificationMaterial"]["tlogEntries"][0]


def with_entry(proof, entry):
    if proof.format is TAG:
        return replace(proof, annotations={**proof.annotations, LOG_ENTRY: json.dumps(entry)})
    bundle = json.loads(proof.content)
    bundle["verificationMaterial"]["tlogEntries"] = [entry] if entry else []
    return replace(proof, content=to_json(bundle))


async def check_rejections(verify, expected):
    """Verify pairs of a signature and a part of its reason, all in one process."""
    with pytest.raises(NotSigned) as error:
        await verify(*(proof for proof, _ in expected))
    reasons = dict(reason.split(": ", 1) for reason in error.value.reasons)
    assert len(reasons) == len(expected)
    for proof, part in expected:
        assert part in reasons[proof.describe()]


@pytest.mark.slow_cases
@pytest.mark.parametrize("signature_format", [TAG, BUNDLE])
async def test_valid_signature_is_found_beside_a_forged_one(verify, signature_format):
    good = SIGSTORE.sign(signature_format)

    verified = await verify(PrivateSigstore().sign(signature_format), good)

    assert (verified.signer, verified.identity, verified.proof) == ("ci", IDENTITY, good)


async def test_log_entry_of_another_signature_is_rejected(verify):
    def swap_entry(signature_format, digest, case):
        proof = SIGSTORE.sign(signature_format, annotations={"case": case})
        other = SIGSTORE.sign(signature_format, digest, annotations={"case": case})
        return with_entry(proof, read_entry(other))

    await check_rejections(
        verify,
        [
            (swap_entry(TAG, IMAGE, "a"), "log entry is inconsistent"),
            (swap_entry(TAG, OTHER_IMAGE, "b"), "log entry is inconsistent"),
            (swap_entry(BUNDLE, IMAGE, "c"), "log entry signatures do not match"),
            (swap_entry(BUNDLE, OTHER_IMAGE, "d"), "log entry payload hash does not match"),
        ],
    )


async def test_forged_certificates_times_and_payloads_are_rejected(verify):
    backdated = SIGSTORE.sign(TAG, days_ago=0, annotations={"case": "backdated"})
    entry = read_entry(backdated)
    entry["Payload"]["integratedTime"] -= 36 * 3600
    altered = SIGSTORE.sign(TAG, annotations={"case": "signed"})
    unproven = SIGSTORE.sign(BUNDLE)
    unproven_entry = read_entry(unproven)
    unproven_entry["inclusionProof"]["treeSize"] = "2"

    await check_rejections(
        verify,
        [
            (PrivateSigstore().sign(TAG), "not valid under the trusted root"),
            (PrivateSigstore().sign(BUNDLE), "not valid under the trusted root"),
            (SIGSTORE.sign(TAG, days_ago=0, annotations={"case": "late"}), "not valid at"),
            (SIGSTORE.sign(BUNDLE, days_ago=0), "not valid at"),
            (with_entry(backdated, entry), "invalid inclusion promise"),
            (replace(altered, content=altered.content.replace(b"signed", b"x")), "is invalid"),
            (with_entry(unproven, unproven_entry), "inclusion proof"),
            (with_entry(SIGSTORE.sign(BUNDLE), None), "exactly one log entry"),
            (with_entry(SIGSTORE.sign(BUNDLE), {"logIndex": []}), "failed to load bundle"),
        ],
    )


async def test_bundle_cannot_show_two_parsers_different_content(verify):
    """Protobuf's JSON has two spellings of each field, and Skep reads only one."""
    trusted = json.loads(SIGSTORE.sign(BUNDLE).content)
    stranger = SIGSTORE.sign(BUNDLE, identity="stranger@example.com")
    bundle = json.loads(stranger.content)
    bundle["verification_material"] = bundle["verificationMaterial"]
    bundle["verificationMaterial"] = trusted["verificationMaterial"]

    with pytest.raises(NotSigned):
        await verify(replace(stranger, content=to_json(bundle)))


async def test_unusable_trusted_root_is_no_verdict(verify):
    signer = keyless_signer(SigstoreInstance(TrustedRoot='{"mediaType": "x"}'))

    with pytest.raises(VerificationUnavailable, match="trusted root is unusable"):
        await verify(SIGSTORE.sign(BUNDLE), signers=[signer])


async def test_missing_extra_is_explained_and_does_not_stop_other_signers(verify, monkeypatch):
    minor_version = version("sigstore").rpartition(".")[0]
    monkeypatch.setitem(sys.modules, "sigstore", None)
    key, keyless = new_key(), SIGSTORE.sign(BUNDLE)

    with pytest.raises(Unsupported, match=f"pip --python .* install 'sigstore=={minor_version}"):
        check_installed()
    with pytest.raises(VerificationUnavailable, match="need the extra"):
        await verify(keyless)
    verified = await verify(keyless, sign_bundle(key), signers=[SIGNER, key_signer(key)])
    assert verified.signer == "release"


def wait_for_unread_input(pid):
    with Path(f"/proc/{pid}/fd/0").open("rb") as stdin:
        wait_until(lambda: any(select.select([stdin], [], [], 0)), "the request")


@pytest.fixture
async def ready(tmp_path):
    """Provide a verifier that is kept ready, and the PID of its child process."""
    verifier = Verifier(SystemClock(), tmp_path)
    standby = asyncio.create_task(verifier.keep_ready())
    await asyncio.to_thread(wait_until, lambda: find_sigstore_pids(os.getpid()), "the child")
    yield verifier, *find_sigstore_pids(os.getpid())
    await cancel(standby)
    assert find_sigstore_pids(os.getpid()) == []


async def test_child_exits_after_its_request_unless_it_is_kept_ready(verify):
    await verify(SIGSTORE.sign(BUNDLE))

    assert find_sigstore_pids(os.getpid()) == []


async def test_ready_child_gives_each_concurrent_request_its_own_verdict(ready):
    verifier, pid = ready
    proofs = [SIGSTORE.sign(BUNDLE), PrivateSigstore().sign(BUNDLE)] * 3

    results = await asyncio.gather(
        *(verifier.verify_stored(proof, IMAGE, [SIGNER]) for proof in proofs),
        return_exceptions=True,
    )

    assert [*map(type, results)] == [VerifiedSignature, NotSigned] * 3
    assert find_sigstore_pids(os.getpid()) == [pid]


@pytest.mark.slow
async def test_verdict_of_a_cancelled_request_does_not_answer_the_next_one(ready):
    verifier, pid = ready
    await verifier.verify_stored(SIGSTORE.sign(BUNDLE), IMAGE, [SIGNER])
    os.kill(pid, signal.SIGSTOP)
    valid = asyncio.create_task(verifier.verify_stored(SIGSTORE.sign(BUNDLE), IMAGE, [SIGNER]))
    await asyncio.to_thread(wait_for_unread_input, pid)
    await cancel(valid)
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)

    with pytest.raises(NotSigned):
        await verifier.verify_stored(PrivateSigstore().sign(BUNDLE), IMAGE, [SIGNER])


async def test_killed_child_is_replaced(ready):
    verifier, pid = ready
    os.kill(pid, signal.SIGKILL)
    await asyncio.to_thread(wait_until, lambda: not Path(f"/proc/{pid}").exists(), "its end")

    verified = await verifier.verify_stored(SIGSTORE.sign(BUNDLE), IMAGE, [SIGNER])

    assert verified.identity == IDENTITY


async def test_library_that_fails_to_import_is_no_verdict(verify, tmp_path, monkeypatch):
    (tmp_path / "sigstore.py").write_text("raise ImportError('it is damaged')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    with pytest.raises(VerificationUnavailable, match="sigstore: ImportError: it is damaged"):
        await verify(SIGSTORE.sign(BUNDLE))
