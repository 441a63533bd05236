"""Find a signature that covers a local image, and store it with the image."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

import msgspec

from engine.images.core.platform import best_match
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.trust.core.local_rules import ImageNames, list_sources
from engine.trust.core.signatures import (
    StoredSignature,
    decode_signatures,
    encode_signatures,
    select_signatures,
)
from skep.api.errors import Forbidden, SkepError
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.errors import NoCredentials, PullDenied, RegistryUnauthorized
from skep.registry.core.manifest import MAX_MANIFEST_BYTES, ImageIndex, Manifest, parse_manifest
from skep.signatures.core.errors import NotSigned
from skep.signatures.core.raw_signature import RawSignature, VerifiedSignature
from skep.signatures.core.rules import RuleMatch
from skep.signatures.repository import RegistryRepository
from skep.signatures.verifier import Verifier

_TIMEOUT_S: Final = 30.0


class SignatureFinder:
    """Re-verifies an image's stored signatures against new signers, or fetches a new signature."""

    def __init__(self, images: ImagesEnv, verifier: Verifier) -> None:
        self._images = images
        self._verifier = verifier

    async def find(
        self, image: ImageRecord, names: ImageNames, rule: RuleMatch, auth: AuthConfig | None
    ) -> StoredSignature:
        """Return a signature that the rule accepts. `auth` is for the requested name's registry.

        Errors:  SkepError, with the failure of the first (most likely) source.
        """
        rejections: list[SkepError] = []
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                found = await self._verify_stored(image, names, rule, rejections)
                digest, verified = found or await self._fetch(image, names, rule, auth)
        except TimeoutError as error:
            failure = f"the registry did not respond within {_TIMEOUT_S:g} s"
            raise _add_rejection(failure, rejections) from error
        except NotSigned:
            raise  # the error already explains why the registry's signatures were rejected
        except SkepError as error:
            raise _add_rejection(error.message, rejections) from error
        signature = StoredSignature(
            digest=digest,
            proof=msgspec.Raw(msgspec.json.encode(verified.proof)),
            signer=verified.signer,
            fingerprint=rule.get_fingerprint(verified.signer),
            expires_ns=verified.expires_ns,
            namespace=self._images.namespace,
        )
        store = self._images.store
        stored = decode_signatures(store.find_signatures(image.id))
        await store.put_signatures(image.id, encode_signatures(signature, stored))
        return signature

    async def _verify_stored(
        self, image: ImageRecord, names: ImageNames, rule: RuleMatch, rejections: list[SkepError]
    ) -> tuple[str, VerifiedSignature] | None:
        """Return the first stored signature that the rule accepts; add errors to `rejections`."""
        for stored in select_signatures(self._images.store.find_signatures(image.id), names):
            try:
                signature = msgspec.json.decode(stored.proof, type=RawSignature)
                verified = await self._verifier.verify_stored(
                    signature, stored.digest, rule.signers
                )
            except msgspec.MsgspecError:
                continue
            except SkepError as error:
                rejections.append(error)
            else:
                return stored.digest, verified
        return None

    async def _fetch(
        self, image: ImageRecord, names: ImageNames, rule: RuleMatch, auth: AuthConfig | None
    ) -> tuple[str, VerifiedSignature]:
        errors: list[SkepError] = []
        for source in list_sources(names):
            is_requested = names.requested is not None and source.domain == names.requested.domain
            source_auth = auth if is_requested else None
            repository = RegistryRepository(self._images.registry, source, source_auth)
            try:
                digest = await self._resolve(image, source, source_auth)
                return digest, await self._verifier.verify_image(repository, digest, rule.signers)
            except (NoCredentials, RegistryUnauthorized, PullDenied) as error:
                errors.append(error if source_auth else _add_login_advice(error, names, source))
            except SkepError as error:
                errors.append(error)
        raise errors[0] if errors else Forbidden("it was not pulled from a registry")

    async def _resolve(self, image: ImageRecord, source: Reference, auth: AuthConfig | None) -> str:
        """Return a source's digest, after verifying that it refers to the local image.

        Local names prove nothing, since an archive can claim any name and digest.
        """
        digest, manifest = await self._read_manifest(source, auth)
        if isinstance(manifest, ImageIndex):
            own = (entry for entry in manifest.manifests if entry.digest == image.manifest_digest)
            if entry := next(own, None) or best_match(manifest.manifests, image.platform):
                _, manifest = await self._read_manifest(source.with_digest(entry.digest), auth)
        configs = (image.id, image.config_digest)
        if isinstance(manifest, ImageIndex) or manifest.config.digest not in configs:
            raise Forbidden(f"it differs from the registry's {source.familiar}")
        return digest

    async def _read_manifest(
        self, source: Reference, auth: AuthConfig | None
    ) -> tuple[str, Manifest | ImageIndex]:
        blobs = self._images.blobs
        is_stored = bool(source.digest) and blobs.has(source.digest)
        if is_stored and blobs.size(source.digest) <= MAX_MANIFEST_BYTES:
            document = await asyncio.to_thread(blobs.read, source.digest)
            return source.digest, parse_manifest(document)
        fetched = await self._images.registry.manifest(source, auth)
        return fetched.digest, parse_manifest(fetched.document)


def _add_rejection(failure: str, rejections: Sequence[SkepError]) -> SkepError:
    """Prefix a registry's error with the reason that the stored signature was rejected."""
    prefix = f"{rejections[0].message}; cannot look for others: " if rejections else ""
    return Forbidden(prefix + failure)


def _add_login_advice(error: SkepError, names: ImageNames, source: Reference) -> SkepError:
    """Explain why no credentials were sent, which would surprise a logged-in user."""
    name = names.requested if names.requested and names.requested.name == source.name else source
    return Forbidden(
        f"{error.message} (only a pull, or a service with --with-registry-auth, sends credentials: "
        f"`docker pull {name.familiar}` verifies the image with your login)"
    )
