"""Add and remove TXT values through a DNS provider's API, with dns-lexicon.

The text of the library's errors may hold URLs with tokens, or whole responses, so no message
repeats it. The library is imported late, because most runs of the worker do not need it.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

from argparse import ArgumentParser
from typing import TYPE_CHECKING

from manager.gateway.core.dns_providers import PROVIDER_OPTIONS
from manager.gateway.core.dns_zones import DnsZone
from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest

if TYPE_CHECKING:
    from lexicon.client import Client


def call_provider(request: TxtRequest) -> None:
    """Make the changes that the zone still lacks. Errors: TxtError."""
    zone = request.zone
    if zone.provider == "duckdns" and request.action is TxtAction.ADD and len(request.values) > 1:
        raise TxtError(
            "duckdns holds only one TXT value, and a wildcard's order needs two: use a domain at "
            "another provider"
        )
    client = _create_client(zone)
    try:
        is_done = (_add if request.action is TxtAction.ADD else _remove)(client, request)
    except Exception as error:  # each provider has its own
        raise TxtError(_describe_error(error, zone)) from None
    if not is_done:
        raise TxtError(f"{zone.provider} did not make the change")


def _create_client(zone: DnsZone) -> Client:
    from lexicon.client import Client
    from lexicon.config import ConfigResolver, DictConfigSource
    from lexicon.exceptions import ProviderNotAvailableError

    settings = {"provider_name": zone.provider, "domain": zone.name, "ttl": zone.ttl_s}
    config = ConfigResolver()  # type: ignore[no-untyped-call]  # the library omits its annotation
    config.with_dict({zone.provider: zone.options, **settings})
    try:
        client = Client(config)
    except (ProviderNotAvailableError, ImportError):
        raise TxtError(f"the leader's dns-lexicon lacks the provider {zone.provider}") from None
    # The client has guessed the zone from the public suffix, which is wrong for a subdomain's zone.
    config.add_config_source(DictConfigSource({"domain": zone.name}), 0)
    # The library applies the defaults of its manual only on its own command line.
    parser = ArgumentParser()
    client.provider_class.configure_parser(parser)
    names = PROVIDER_OPTIONS[zone.provider].split()
    config.with_dict({zone.provider: {name: parser.get_default(name) for name in names}})
    return client


def _add(client: Client, request: TxtRequest) -> bool:
    present = _find_values(client, request)
    with client as operations:
        return all(
            operations.create_record("TXT", request.name, value) is not False
            for value in request.values
            if value not in present
        )


def _remove(client: Client, request: TxtRequest) -> bool:
    if not (present := _find_values(client, request)):
        return True
    with client as operations:
        for value in present:
            operations.delete_record(rtype="TXT", name=request.name, content=value)
    return not _find_values(client, request)


def _find_values(client: Client, request: TxtRequest) -> list[str]:
    """Return the request's values that the zone has. A new session has no cached records."""
    with client as operations:
        records = operations.list_records("TXT", request.name)
    # Some providers put quotes around a value.
    return [value for value in request.values if any(value in str(r["content"]) for r in records)]


def _describe_error(error: Exception, zone: DnsZone) -> str:
    import requests
    from lexicon.exceptions import AuthenticationError

    provider = zone.provider
    options = PROVIDER_OPTIONS[provider].replace(" ", ", ")
    hint = f"check the zone's name, ttl and options ({options})"
    match error:
        case requests.HTTPError(response=requests.Response(status_code=status)):
            is_outage = status == 429 or status >= 500
            return f"{provider} answered with status {status}" + ("" if is_outage else f": {hint}")
        case requests.exceptions.SSLError():
            return f"TLS to {provider} failed: check that the leader trusts its CA"
        case requests.exceptions.ProxyError():
            return f"cannot reach {provider} through the proxy"
        case requests.ConnectionError() | requests.Timeout():
            return f"cannot reach {provider}"
        case AuthenticationError():
            return f"{provider} refused the credentials, or has no zone {zone.name}"
    return f"{provider} failed with {type(error).__name__}: {hint}"
