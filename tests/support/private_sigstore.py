"""A small Sigstore instance: a CA, its certificate log, a signature log, and a TUF repository."""

import base64
import hashlib
import json
import struct
import threading
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives import hashes, serialization
from msgspec.structs import replace
from securesystemslib.signer import CryptoSigner
from tuf.api import metadata as tuf

from skep.api.types.distribution.trust import KeylessSigner, Signer, SigstoreInstance
from skep.signatures.core.raw_signature import SignatureFormat
from tests.fakes.signatures import IMAGE, b64, new_key, sign, sign_bundle, sign_for_tag, to_json
from tests.integration.cluster.lan import descendants, read_cmdline
from tests.support.signing import SigningCertificate

ISSUER = "https://oidc.example.com"
IDENTITY = "https://git.example.com/shop/release.yml@refs/tags/v1"
_SCT_OID = x509.ObjectIdentifier("1.3.6.1.4.1.11129.2.4.2")


def _sha256(content):
    return hashlib.sha256(content).digest()


def _public_der(key):
    key_format = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_key().public_bytes(serialization.Encoding.DER, key_format)


def _with_length(content, size=2):
    return len(content).to_bytes(size) + content


def keyless_signer(instance, **fields):
    """Return a signer that trusts `IDENTITY`, unless `fields` say otherwise."""
    fields = {"Issuer": ISSUER, "Identity": IDENTITY, **fields}
    return Signer(Name="ci", Keyless=KeylessSigner(Sigstore=instance, **fields))


def find_sigstore_pids(parent):
    """Return the descendants of a process that verify keyless signatures."""
    return [pid for pid in descendants([parent]) if b"signatures.keyless" in read_cmdline(pid)]


class PrivateSigstore:
    """Signs as cosign does with Fulcio and Rekor. Its certificates have expired since."""

    def __init__(self):
        root = SigningCertificate("CN=sigstore", ca=True, days=(-30, 30))
        self._ca = SigningCertificate("CN=sigstore-intermediate", root, ca=True, days=(-30, 30))
        self._ct_key, self._log_key = new_key(), new_key()
        self._log_id = _sha256(_public_der(self._log_key))

    @property
    def trusted_root(self):
        """Return the text of `trusted_root.json`."""
        validity = {"validFor": {"start": "2020-01-01T00:00:00Z"}}

        def describe_log(key):
            details = {"keyDetails": "PKIX_ECDSA_P256_SHA_256", **validity}
            log = {
                "baseUrl": "https://log.invalid",
                "hashAlgorithm": "SHA2_256",
                "publicKey": {"rawBytes": b64(_public_der(key)), **details},
                "logId": {"keyId": b64(_sha256(_public_der(key)))},
            }
            return [log]

        authority = {
            "subject": {"organization": "Example", "commonName": "sigstore"},
            "uri": "https://ca.invalid",
            "certChain": {"certificates": [{"rawBytes": b64(ca.der)} for ca in self._ca.chain]},
        }
        root = {
            "mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
            "certificateAuthorities": [{**authority, **validity}],
            "tlogs": describe_log(self._log_key),
            "ctlogs": describe_log(self._ct_key),
        }
        return json.dumps(root)

    @property
    def instance(self):
        return SigstoreInstance(TrustedRoot=self.trusted_root)

    def sign(self, signature_format, digest=IMAGE, *, identity=IDENTITY, days_ago=1.5, **claims):
        """Return a signature; its certificate was valid from two days ago until yesterday."""
        leaf = self._issue(identity)
        logged_at = int((datetime.now(UTC) - timedelta(days=days_ago)).timestamp())
        if signature_format is SignatureFormat.COSIGN_TAG:
            return self._log_tag_signature(
                sign_for_tag(leaf.key, digest, **claims), leaf, logged_at
            )
        return self._log_bundle(sign_bundle(leaf.key, digest, **claims), leaf, logged_at)

    def _issue(self, identity):
        """Issue a certificate with an embedded promise of the certificate log (RFC 6962)."""
        name = x509.UniformResourceIdentifier if "://" in identity else x509.RFC822Name
        issuers = {"1": ISSUER.encode(), "8": asn1.encode_der(ISSUER)}
        extensions = [(x509.SubjectAlternativeName([name(identity)]), True)]
        for number, value in issuers.items():
            oid = x509.ObjectIdentifier(f"1.3.6.1.4.1.57264.1.{number}")
            extensions.append((x509.UnrecognizedExtension(oid, value), False))
        leaf = SigningCertificate("", self._ca, days=(-2, -1), extensions=extensions)
        time_ms = struct.pack("!Q", int(leaf.certificate.not_valid_before_utc.timestamp() * 1000))
        entry = _sha256(_public_der(self._ca.key))
        entry += _with_length(leaf.certificate.tbs_certificate_bytes, 3)
        signature = sign(self._ct_key, b"\0\0" + time_ms + b"\0\1" + entry + b"\0\0")
        sct = b"\0" + _sha256(_public_der(self._ct_key)) + time_ms + b"\0\0\4\3"
        scts = asn1.encode_der(_with_length(_with_length(sct + _with_length(signature))))
        extension = x509.UnrecognizedExtension(_SCT_OID, scts)
        builder = leaf.builder.add_extension(extension, critical=False)
        leaf.certificate = builder.sign(self._ca.key, hashes.SHA256())
        return leaf

    def _promise(self, kind, spec, logged_at):
        """Return an entry's body, the fields that the log signs, and that signature."""
        body = to_json({"apiVersion": "0.0.1", "kind": kind, "spec": spec})
        fields = {"body": b64(body), "integratedTime": logged_at, "logIndex": 0}
        fields["logID"] = self._log_id.hex()
        return body, fields, b64(sign(self._log_key, to_json(fields)))

    def _log_tag_signature(self, proof, leaf, logged_at):
        spec = {
            "data": {"hash": {"algorithm": "sha256", "value": _sha256(proof.content).hex()}},
            "signature": {
                "content": proof.annotations["dev.cosignproject.cosign/signature"],
                "publicKey": {"content": b64(leaf.pem.encode())},
            },
        }
        _, fields, promise = self._promise("hashedrekord", spec, logged_at)
        entry = json.dumps({"SignedEntryTimestamp": promise, "Payload": fields})
        annotations = {
            "dev.sigstore.cosign/certificate": leaf.pem,
            "dev.sigstore.cosign/chain": "".join(ca.pem for ca in self._ca.chain),
            "dev.sigstore.cosign/bundle": entry,
        }
        return replace(proof, annotations=proof.annotations | annotations)

    def _log_bundle(self, proof, leaf, logged_at):
        bundle = json.loads(proof.content)
        envelope = bundle["dsseEnvelope"]
        payload = base64.b64decode(envelope["payload"])
        signature = envelope["signatures"][0]["sig"]
        spec = {
            "envelopeHash": {"algorithm": "sha256", "value": _sha256(to_json(envelope)).hex()},
            "payloadHash": {"algorithm": "sha256", "value": _sha256(payload).hex()},
            "signatures": [{"signature": signature, "verifier": b64(leaf.pem.encode())}],
        }
        body, _, promise = self._promise("dsse", spec, logged_at)
        root_hash = b64(_sha256(b"\0" + body))  # the log's tree has this one leaf
        note = f"log.invalid - 1\n1\n{root_hash}\n"
        note_signature = b64(self._log_id[:4] + sign(self._log_key, note.encode()))
        entry = {
            "logIndex": "0",
            "logId": {"keyId": b64(self._log_id)},
            "kindVersion": {"kind": "dsse", "version": "0.0.1"},
            "integratedTime": str(logged_at),
            "inclusionPromise": {"signedEntryTimestamp": promise},
            "inclusionProof": {
                "logIndex": "0",
                "treeSize": "1",
                "rootHash": root_hash,
                "hashes": [],
                "checkpoint": {"envelope": f"{note}\n\N{EM DASH} log.invalid {note_signature}\n"},
            },
            "canonicalizedBody": b64(body),
        }
        certificate = {"rawBytes": b64(leaf.der)}
        bundle["verificationMaterial"] = {"certificate": certificate, "tlogEntries": [entry]}
        return replace(proof, content=to_json(bundle))


class TufRepository:
    """A TUF repository in a directory, with one key for all roles; it expires in a week."""

    def __init__(self, directory, url):
        self.directory, self.url = directory, url
        self._signer = CryptoSigner.generate_ecdsa()
        self._expires = datetime.now(UTC).replace(microsecond=0) + timedelta(days=7)
        self._version = 0
        root = tuf.Root(expires=self._expires, consistent_snapshot=True)
        for role in tuf.TOP_LEVEL_ROLE_NAMES:
            root.add_key(self._signer.public_key, role)
        self.root_file = self._write("1.root.json", root)

    @property
    def instance(self):
        return SigstoreInstance(TUFMirror=self.url, TUFRoot=self.root_file.read_text())

    def publish(self, trusted_root):
        """Publish the next version of the trusted root."""
        self._version = version = self._version + 1
        name, content = "trusted_root.json", trusted_root.encode()
        (self.directory / "targets").mkdir(exist_ok=True)
        (self.directory / f"targets/{_sha256(content).hex()}.{name}").write_bytes(content)
        common = {"version": version, "expires": self._expires}
        targets = {name: tuf.TargetFile.from_data(name, content, ["sha256"])}
        self._write(f"{version}.targets.json", tuf.Targets(targets=targets, **common))
        meta = tuf.MetaFile(version)
        self._write(f"{version}.snapshot.json", tuf.Snapshot(meta={"targets.json": meta}, **common))
        self._write("timestamp.json", tuf.Timestamp(snapshot_meta=meta, **common))

    def _write(self, name, content):
        metadata = tuf.Metadata(content)
        metadata.sign(self._signer)
        metadata.to_file(str(self.directory / name))
        return self.directory / name


@contextmanager
def serve_tuf(directory, trusted_root):
    """Serve a new TUF repository on loopback while the block runs."""
    directory.mkdir()
    handler = partial(SimpleHTTPRequestHandler, directory=directory)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        repository = TufRepository(directory, f"http://127.0.0.1:{server.server_port}")
        repository.publish(trusted_root)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield repository
        finally:
            server.shutdown()
