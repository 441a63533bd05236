"""Sign images with the real `cosign` and `notation`, which contact only the image's registry."""

import json
import subprocess
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from skep.api.types.distribution.trust import CosignSigner, NotationSigner, Signer
from tests.support.programs import require_program

SUBJECT = "C=US, ST=WA, O=Example, CN=release"
_KEY_USAGES = (
    "digital_signature content_commitment key_encipherment data_encipherment key_agreement "
    "key_cert_sign crl_sign encipher_only decipher_only"
)
OFFLINE = ("--yes", "--use-signing-config=false", "--tlog-upload=false", "--allow-http-registry")


def key_usage(*names):
    """Return the extension with these usages."""
    return x509.KeyUsage(**{name: name in names for name in _KEY_USAGES.split()})


def private_pem(key):
    """Return a private key in PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def public_pem(key):
    """Return the public key of a private key in PEM."""
    key_format = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_key().public_bytes(serialization.Encoding.PEM, key_format).decode()


class SigningCertificate:
    """A key with a certificate for code signing, or for a CA; self-signed without an `issuer`.

    `extensions` are pairs of a value and its criticality, and replace the defaults of their type.
    """

    def __init__(
        self, subject=SUBJECT, issuer=None, *, ca=False, key=None, days=(-1, 30), extensions=()
    ):
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.issuer = issuer
        name = x509.Name.from_rfc4514_string(subject.replace(", ", ","))
        issuer_name = issuer.certificate.subject if issuer else name
        start, end = (datetime.now(UTC) + timedelta(days=count) for count in days)
        self.builder = x509.CertificateBuilder(
            issuer_name, name, self.key.public_key(), x509.random_serial_number(), start, end
        )
        issuer_key = (issuer or self).key
        usages = ("key_cert_sign", "crl_sign") if ca else ("digital_signature",)
        defaults = [
            (x509.BasicConstraints(ca=ca, path_length=None), True),
            (key_usage(*usages), True),
            (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]), False),
            (x509.SubjectKeyIdentifier.from_public_key(self.key.public_key()), False),
            (x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), False),
        ]
        if ca and issuer is None:
            del defaults[2]
        for value, critical in {pair[0].oid: pair for pair in (*defaults, *extensions)}.values():
            self.builder = self.builder.add_extension(value, critical)
        self.certificate = self.builder.sign(issuer_key, hashes.SHA256())

    @property
    def chain(self):
        """Return this certificate and those of its issuers, up to the root."""
        return [self, *(self.issuer.chain if self.issuer else [])]

    @property
    def der(self):
        return self.certificate.public_bytes(serialization.Encoding.DER)

    @property
    def pem(self):
        return self.certificate.public_bytes(serialization.Encoding.PEM).decode()


class _SigningProgram:
    """A program with a home directory of its own. `prefix` runs it in a namespace."""

    def __init__(self, name, directory, prefix):
        self.home = directory / name
        self.home.mkdir(parents=True)
        self._command = [*prefix, require_program(name)]
        self.environment = {
            "HOME": str(self.home),
            "PATH": "/usr/sbin:/usr/bin",
            "COSIGN_PASSWORD": "",
            "TUF_MIRROR": (self.home / "no-mirror").as_uri(),  # never Sigstore's public one
        }

    def run(self, *arguments, check=True):
        """Run the program in its home directory."""
        result = subprocess.run(
            [*self._command, *arguments],
            cwd=self.home,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert result.returncode == 0 or not check, result.stderr
        return result


class Cosign(_SigningProgram):
    """cosign with a key pair: its own, or one imported from the private key `key`."""

    def __init__(self, directory, prefix=(), key=None):
        super().__init__("cosign", directory, prefix)
        if key is None:
            self.run("generate-key-pair")
        else:
            (self.home / "key.pem").write_bytes(private_pem(key))
            self.run("import-key-pair", "--key=key.pem", "--output-key-prefix=cosign")
        self.public_key = (self.home / "cosign.pub").read_text()

    def signer(self, name="release"):
        """Return the signer that accepts this key's signatures."""
        return Signer(Name=name, Cosign=CosignSigner(PublicKey=self.public_key))

    def sign(self, reference, *, bundle=True, annotations=None):
        """Sign an image, as a bundle or in the tag format."""
        flags = [f"--annotations={name}={value}" for name, value in (annotations or {}).items()]
        flags.append(f"--new-bundle-format={str(bundle).lower()}")
        self.run("sign", "--key=cosign.key", *OFFLINE, *flags, reference)

    def attest(self, reference, *, bundle=True):
        """Attach a signed SBOM to an image."""
        (self.home / "sbom.json").write_text('{"spdxVersion": "SPDX-2.3"}')
        flags = ["--type=spdxjson", "--predicate=sbom.json"]
        flags.append(f"--new-bundle-format={str(bundle).lower()}")
        self.run("attest", "--key=cosign.key", *OFFLINE, *flags, reference)


class Notation(_SigningProgram):
    """notation with a certificate; by default, one for `SUBJECT` from a new CA."""

    def __init__(self, directory, prefix=(), certificate=None):
        super().__init__("notation", directory, prefix)
        certificate = certificate or SigningCertificate(
            issuer=SigningCertificate("CN=root", ca=True)
        )
        self.authority = certificate.chain[-1].pem
        key_file, chain_file = self.home / "key.pem", self.home / "chain.pem"
        key_file.write_bytes(private_pem(certificate.key))
        chain_file.write_text("".join(link.pem for link in certificate.chain))
        key = {"name": "key", "keyPath": str(key_file), "certPath": str(chain_file)}
        config = self.home / ".config/notation"
        config.mkdir(parents=True)
        (config / "signingkeys.json").write_text(json.dumps({"default": "key", "keys": [key]}))

    def signer(self, name="release"):
        """Return the signer that accepts this certificate's signatures."""
        notation = NotationSigner(Certificates=self.authority, Identities=[SUBJECT])
        return Signer(Name=name, Notation=notation)

    def sign(self, reference, *flags, envelope="jws"):
        """Sign an image."""
        self.run("sign", "--insecure-registry", f"--signature-format={envelope}", *flags, reference)
