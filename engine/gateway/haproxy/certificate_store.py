"""Load TLS certificates into the running HAProxy worker, and store them in its directory."""

from __future__ import annotations

from collections.abc import Iterable, Set
from pathlib import Path

from engine.gateway.core.haproxy.certificates import (
    CERTIFICATE_LIST,
    build_load_commands,
    build_unload_commands,
    certificate_path,
    compute_certificate_id,
    normalize,
    parse_certificate_ids,
)
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.haproxy import files
from engine.gateway.haproxy.runtime_api import RuntimeApi
from skep.api.types.networking.gateway import HostCertificate
from skep.process.tasks import finish_in_thread


class ProxyCertificates:
    """Loads and removes certificates. All methods raise OSError if HAProxy does not respond.

    A certificate is written to disk only after the worker has accepted it, because an invalid
    certificate file would prevent HAProxy from starting.
    """

    def __init__(self, directory: Path, api: RuntimeApi) -> None:
        self._directory = directory
        self._api = api
        self._loaded: set[str] = set()

    async def load(self, certificates: Iterable[HostCertificate]) -> tuple[frozenset[str], str]:
        """Load certificates; return the accepted ids, and an error message for the others."""
        accepted, errors = set(), []
        for certificate in certificates:
            try:
                if (certificate_id := compute_certificate_id(certificate)) not in self._loaded:
                    await self._load(certificate)
                accepted.add(certificate_id)
            except ValueError as error:
                names = ascii(", ".join(certificate.names)[:200])
                errors.append(f"the certificate for {names} is not served: {error}")
        return frozenset(accepted), "; ".join(errors)

    async def prune(self, ids: Set[str]) -> None:
        """Remove all certificates whose id is not in `ids`."""
        if len(self._loaded) != len(ids) and (unused := self._loaded - ids):
            await self._unload(unused)
            await finish_in_thread(files.remove_certificates, self._directory, unused)
            self._loaded -= unused

    async def synchronize(self, slots: Iterable[RouteSlot]) -> None:
        """Reconcile a worker's certificates with the routes in `slots`.

        Partially loaded certificates are discarded, and missing ones are loaded.
        """
        loaded_response, list_response = await self._api.run(
            ["show ssl cert", f"show ssl crt-list {CERTIFICATE_LIST}"]
        )
        stored = await finish_in_thread(files.list_certificate_ids, self._directory)
        self._loaded = parse_certificate_ids(list_response) & stored
        await self._unload(parse_certificate_ids(loaded_response) - self._loaded)
        for slot in slots:
            if slot.route is not None:
                await self.load(slot.route.http.certificates)
        await finish_in_thread(files.remove_certificates, self._directory, stored - self._loaded)

    async def _unload(self, ids: Iterable[str]) -> None:
        await self._api.run([command for id_ in ids for command in build_unload_commands(id_)])

    async def _load(self, host_certificate: HostCertificate) -> None:
        certificate = normalize(host_certificate)
        _, *responses = await self._api.run(build_load_commands(certificate))
        for response, marker in zip(
            responses, ("Transaction", "Success!", "Success!"), strict=True
        ):
            if marker not in response:
                await self._unload([certificate.id])
                reason = response.replace(certificate_path(certificate.id), "PEM").strip()
                raise ValueError(" ".join(reason.split())[:200])
        contents = {certificate_path(certificate.id): certificate.pem}
        await finish_in_thread(files.write, self._directory, contents)
        self._loaded.add(certificate.id)
