"""Generate the content of a container's /etc/hosts and /etc/resolv.conf."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv6Address, ip_address

from skep.api.addresses import has_valid_zone
from skep.api.errors import InvalidArgument

_SYSTEMD_STUB = "127.0.0.53"
DEFAULT_NAMESERVERS = ("8.8.8.8", "8.8.4.4")
HOST_GATEWAY = "host-gateway"

_LOOPBACK_HOSTS = (
    "127.0.0.1\tlocalhost",
    "::1\tlocalhost ip6-localhost ip6-loopback",
    "fe00::\tip6-localnet",
    "ff00::\tip6-mcastprefix",
    "ff02::1\tip6-allnodes",
    "ff02::2\tip6-allrouters",
)


def build_hosts_file(
    hostname: str,
    domainname: str,
    addresses: Iterable[str],
    extra_hosts: Sequence[str] = (),
    gateway: str = "",
) -> str:
    """Return /etc/hosts: loopback names, `--add-host` entries, then the container's addresses.

    `extra_hosts` are "name:address" or "name=address"; the special address "host-gateway" is
    replaced by `gateway`.
    Errors:  InvalidArgument if an entry is invalid, or uses host-gateway while `gateway` is empty.
    """
    lines = list(_LOOPBACK_HOSTS)
    alias_lines: list[str] = []
    own_addresses = [address for address in addresses if address]
    for entry in extra_hosts:
        name, address = parse_extra_host(entry)
        address = gateway if address == HOST_GATEWAY else address
        if not address:
            raise InvalidArgument("unable to derive the IP value for host-gateway")
        # A reverse lookup returns the first match, so put extra names after the hostname's line.
        (alias_lines if address in own_addresses else lines).append(f"{address}\t{name}")
    names = _format_host_names(hostname, domainname)
    lines += [f"{address}\t{names}" for address in own_addresses]
    return "\n".join([*lines, *alias_lines]) + "\n"


def add_host_entries(text: str, hostname: str, domainname: str, addresses: Iterable[str]) -> str:
    """Append a line with the container's names to a hosts file for each of `addresses`."""
    names = _format_host_names(hostname, domainname)
    existing = text if not text or text.endswith("\n") else f"{text}\n"
    return existing + "".join(f"{address}\t{names}\n" for address in addresses if address)


def _format_host_names(hostname: str, domainname: str) -> str:
    """Return the FQDN, the hostname and its first label, without duplicates."""
    fqdn = f"{hostname}.{domainname}" if domainname else hostname
    return " ".join(dict.fromkeys([fqdn, hostname, hostname.partition(".")[0]]))


def remove_host_entries(text: str, addresses: Iterable[str]) -> str:
    """Remove the entries for `addresses` from a hosts file; leave other lines unchanged."""
    removed = set(addresses)
    lines = text.splitlines(keepends=True)
    return "".join(line for line in lines if removed.isdisjoint(line.split()[:1]))


def parse_extra_host(entry: str) -> tuple[str, str]:
    """Parse an --add-host entry into (name, address). Errors: InvalidArgument."""
    name, separator, address = entry.partition("=")
    if not separator:
        name, separator, address = entry.partition(":")
    if not separator or not name or any(character.isspace() for character in name):
        raise InvalidArgument(f'bad format for add-host: "{entry}"')
    if address == HOST_GATEWAY:
        return name, address
    try:
        return name, str(ip_address(address.removeprefix("[").removesuffix("]")))
    except ValueError as error:
        raise InvalidArgument(f'invalid IP address in add-host: "{address}"') from error


def check_etc_entries(extra_hosts: Sequence[str], dns: Sequence[str]) -> None:
    """Reject entries that are invalid, or would inject text into /etc/hosts or resolv.conf.

    Errors:  InvalidArgument.
    """
    for entry in extra_hosts:
        _, address = parse_extra_host(entry)
        if not has_valid_zone(address):
            raise InvalidArgument(f"invalid IP address in add-host: {address!r}")
    for server in dns:
        if not server.isprintable() or " " in server or not has_valid_zone(server):
            raise InvalidArgument(f"invalid IP address of a DNS server: {server!r}")


def uses_only_systemd_stub(host_resolv_conf: str) -> bool:
    """Return whether systemd-resolved, on its loopback address, is the host's only resolver.

    Source:  systemd-resolved.service(8). In this case, the upstream servers are listed in
             /run/systemd/resolve/resolv.conf.
    """
    servers, _, _ = _parse_resolv_conf(host_resolv_conf)
    return servers == [_SYSTEMD_STUB]


def build_resolv_conf(
    host_resolv_conf: str,
    dns: Sequence[str] = (),
    search: Sequence[str] = (),
    options: Sequence[str] = (),
    *,
    in_host_mode: bool = False,
    resolver: str = "",
) -> str:
    """Return /etc/resolv.conf: the host's file, overridden by the requested settings.

    A container in its own network namespace cannot reach a resolver on the host's loopback, or at
    an IPv6 address with a zone. Such servers are omitted; if none is left, Docker's default public
    DNS servers are used.
    The search domain "." clears the search list. If set, `resolver` is the address of the embedded
    DNS server, which needs ndots:0. It becomes the only server in the file, and forwards queries to
    the upstream servers (see `nameservers`).
    """
    host_servers, host_search, host_options = _parse_resolv_conf(host_resolv_conf)
    servers = [resolver] if resolver else list(dns) or host_servers
    if not resolver and not dns and not in_host_mode:
        servers = [server for server in servers if _is_reachable_from_container(server)] or list(
            DEFAULT_NAMESERVERS
        )
    domains = list(search) or host_search
    resolver_options = list(options) or host_options
    if resolver and not any(option.startswith("ndots:") for option in resolver_options):
        resolver_options = [*resolver_options, "ndots:0"]
    lines = [f"nameserver {server}" for server in servers]
    if domains and domains != ["."]:
        lines.append(f"search {' '.join(domain for domain in domains if domain != '.')}")
    if resolver_options:
        lines.append(f"options {' '.join(resolver_options)}")
    return "\n".join(lines) + "\n"


def nameservers(host_resolv_conf: str, dns: Sequence[str] = ()) -> tuple[str, ...]:
    """Return the embedded DNS server's upstream servers: `dns` if given, otherwise the host's.

    These may be on the host's loopback. Addresses with a zone and invalid entries are omitted.
    """
    return tuple(
        server
        for server in dns or _parse_resolv_conf(host_resolv_conf)[0]
        if _is_ip_without_zone(server)
    )


def _is_ip_without_zone(text: str) -> bool:
    try:
        address = ip_address(text)
    except ValueError:
        return False
    return not (isinstance(address, IPv6Address) and address.scope_id)


def _parse_resolv_conf(text: str) -> tuple[list[str], list[str], list[str]]:
    servers: list[str] = []
    search: list[str] = []
    options: list[str] = []
    for line in text.splitlines():
        match line.split("#")[0].split(";")[0].split():
            case ["nameserver", address, *_]:
                servers.append(address)
            case ["search" | "domain", *names]:
                search = names
            case ["options", *values]:
                options += values
    return servers, search, options


def _is_reachable_from_container(server: str) -> bool:
    return _is_ip_without_zone(server) and not ip_address(server).is_loopback
