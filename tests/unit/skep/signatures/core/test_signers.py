"""Signers are accepted as people save their files, and refused with the field and a remedy."""

import textwrap

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.types.distribution.trust import CosignSigner, NotationSigner, Signer, SigstoreInstance
from skep.signatures.core.signers import validate_signer
from tests.fakes.signatures import b64, key_signer, new_key, notation_signer
from tests.support.private_sigstore import keyless_signer
from tests.support.signing import SigningCertificate, private_pem, public_pem

KEY = new_key()
PEM = public_pem(KEY)
CA = SigningCertificate("CN=root", ca=True)
PUBLIC = SigstoreInstance()


def with_key(text):
    return Signer(Name="release", Cosign=CosignSigner(PublicKey=text))


def with_certificates(text):
    return Signer(Name="vendor", Notation=NotationSigner(Certificates=text, Identities=["*"]))


@pytest.mark.parametrize(
    "save",
    [
        lambda pem: pem.replace("\n", "\r\n"),
        lambda pem: pem.replace("\n", " "),
        lambda pem: pem.replace("\n", "\\n"),
        lambda pem: f"\ufeff{pem.strip()}",
        lambda pem: f"# the release key\n{textwrap.indent(pem, '    ')}\nthe end",
        lambda pem: b64(pem.encode()),
        lambda pem: b64(pem.encode("utf-16")),
        lambda pem: "".join(pem.splitlines()[1:-1]),
    ],
)
def test_keys_and_certificates_are_stored_in_canonical_pem(save):
    assert validate_signer(with_key(save(PEM))) == with_key(PEM)
    assert validate_signer(with_certificates(save(CA.pem))) == with_certificates(CA.pem)


@pytest.mark.parametrize(
    ("signer", "message"),
    [
        (Signer(Name="a\x1b"), r"invalid signer 'a\x1b': set exactly one of"),
        (replace(key_signer(KEY), Notation=notation_signer(CA).Notation), "set exactly one of"),
        (key_signer(KEY, Annotations={"": "x"}), "Annotations: "),
        (with_key(""), "PublicKey: it is not in PEM format"),
        (with_key("cosign.pub"), "PublicKey: it is not in PEM format"),
        (with_key(PEM[:-30]), "incomplete or damaged"),
        (with_key(PEM + PEM), "it contains 2 keys"),
        (with_key(CA.pem), "a block of the type CERTIFICATE"),
        (with_key("AAAA"), "it is not a public key"),
        (with_key("A" * 200_000), "longer than 131072"),
        (with_key(public_pem(rsa.generate_private_key(65537, 1024))), "type is not supported"),
        (with_key(public_pem(ec.generate_private_key(ec.SECP256K1()))), "type is not supported"),
        (with_certificates("AAAA"), "Certificates: it is not an X.509 certificate"),
        (with_certificates(SigningCertificate(issuer=CA).pem), "neither a CA's nor self-signed"),
        (notation_signer(CA, []), "Identities: list 1 to 32"),
        (notation_signer(CA, ["*", "C=US, ST=WA, O=A"]), "list it alone"),
        (notation_signer(CA, ["CN=release"]), "must have C, ST and O"),
        (notation_signer(CA, ["C=US, ST=WA, O=A, O=B"]), "repeats an attribute"),
        (notation_signer(CA, ["release"]), "is not a subject"),
        (notation_signer(CA, RevocationLists="AAAA"), "not a certificate revocation list"),
        (keyless_signer(PUBLIC, Issuer=""), "Issuer is required"),
        (keyless_signer(PUBLIC, Identity=""), "exactly one of Identity and IdentityPattern"),
        (keyless_signer(PUBLIC, IdentityPattern="a"), "exactly one of Identity and"),
        (keyless_signer(PUBLIC, Identity="a\n"), "Identity: remove its control characters"),
        (keyless_signer(PUBLIC, Identity="", IdentityPattern="(?=a)"), "RE2 syntax"),
        (keyless_signer(SigstoreInstance(TUFRoot="{}")), "TUFRoot needs TUFMirror"),
        (keyless_signer(SigstoreInstance(TUFMirror="tuf.invalid")), "http or https URL"),
        (keyless_signer(SigstoreInstance(TUFMirror="http://a:b@c")), "without credentials"),
        (keyless_signer(SigstoreInstance(TUFMirror="http://a", TUFRoot="{}")), "root.json"),
        (keyless_signer(SigstoreInstance(TrustedRoot="[")), "trusted_root.json"),
        (keyless_signer(SigstoreInstance(TrustedRoot="{}", TUFMirror="x")), "replaces TUF"),
    ],
)
def test_invalid_signer_is_refused(signer, message):
    with pytest.raises(InvalidArgument) as error:
        validate_signer(signer)

    assert message in error.value.message


@pytest.mark.parametrize("build", [with_key, with_certificates])
def test_private_key_is_refused_and_not_quoted(build):
    secret = private_pem(KEY).decode()

    with pytest.raises(InvalidArgument, match="contains a private key") as error:
        validate_signer(build(CA.pem + secret))

    assert secret.splitlines()[1][-20:] not in error.value.message


@given(st.text() | st.text("CSTO=,+#\\ 0aé").map("C=US, ST=WA, O=".__add__))
@pytest.mark.filterwarnings("ignore")  # cryptography warns about odd names
def test_any_text_is_refused_or_accepted_for_good(text):
    for signer in (
        with_key(text),
        with_certificates(text),
        notation_signer(CA, [text]),
        notation_signer(CA, RevocationLists=text),
        keyless_signer(PUBLIC, Identity="", IdentityPattern=text),
        keyless_signer(SigstoreInstance(TUFMirror=f"http://{text}", TUFRoot=text)),
    ):
        try:
            valid = validate_signer(signer)
        except InvalidArgument as error:
            outcome = error.message
            assert outcome.isprintable()
        else:
            assert validate_signer(valid) == valid
