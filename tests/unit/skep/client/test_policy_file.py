"""Policy files are read as people save them, and a mistake is named with its line."""

import msgspec
import pytest

from skep.api.errors import InvalidArgument
from skep.api.types.distribution.trust import TrustPolicy
from skep.client.policy_file import read_policy_file
from skep.signatures.core.policy import validate_policy
from tests.support.signing import SigningCertificate, private_pem
from tests.support.trust_policies import policy, signer

POLICY = policy({"reg.test/*": "warn release"})
TEXT = """\
signers:
  release:
    cosign: {public_key_file: keys/cosign.pub}
    annotations:
rules:
  - repositories: reg.test/*
    signers: release
    mode: Warn
"""


@pytest.fixture
def read(tmp_path):
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/cosign.pub").write_text(signer("release").Cosign.PublicKey)

    def read_content(content):
        path = tmp_path / "trust.yaml"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return read_policy_file(str(path), TrustPolicy)

    return read_content


@pytest.mark.parametrize(
    "content",
    [
        TEXT,
        f"---\n{TEXT}---\n",
        "x-mode: &mode warn\n" + TEXT.replace("Warn", "*mode"),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        msgspec.json.encode(POLICY),
        msgspec.json.format(msgspec.json.encode(POLICY), indent=1).replace(b"\n ", b"\n\t"),
    ],
    ids=["yaml", "separators", "anchor", "windows", "utf-16", "json", "json with tabs"],
)
def test_spellings_give_one_policy(read, content):
    assert read(content) == POLICY


def test_certificates_in_der_and_pem_are_joined(read, tmp_path):
    first, second = SigningCertificate("CN=a", ca=True), SigningCertificate("CN=b", ca=True)
    (tmp_path / "a.cer").write_bytes(first.der)
    (tmp_path / "b.pem").write_text(second.pem)
    text = TEXT.replace(
        "cosign: {public_key_file: keys/cosign.pub}",
        'notation: {certificates-file: [a.cer, b.pem], identities: "*", skip-revocation: true}',
    )
    notation = validate_policy(read(text)).Signers[0].Notation
    assert (notation.Certificates, notation.SkipRevocation) == (first.pem + second.pem, True)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("repositories", "repository", ":6: repository: unknown key: did you mean repositories"),
        ("mode: Warn", "mode: enforce", ":8: mode: expected one of refuse, warn, allow"),
        ("keys/cosign.pub", "nothing.pub", ":3: public_key_file: cannot read .*nothing.pub"),
        ("{public_key_file: keys/cosign.pub}", "{}", ":3: cosign: public-key is missing"),
        ("{public_key_file: keys/cosign.pub}", "cosign.pub", ":3: cosign: expected a mapping"),
        ("{public_key_file", "{public-key: x, public_key_file", "public-key is already set"),
        ("reg.test/*", "*", ":6: .*put it in quotes"),
        (TEXT, "", "expected one policy"),
    ],
)
def test_mistake_is_named_with_its_line(read, old, new, message):
    with pytest.raises(InvalidArgument, match=message):
        read(TEXT.replace(old, new))


def test_private_key_is_not_sent(read, tmp_path):
    (tmp_path / "keys/cosign.pub").write_bytes(private_pem(SigningCertificate().key))
    with pytest.raises(InvalidArgument, match="has a private key: name the public one"):
        read(TEXT)
