"""Requests to the local etcd and Patroni, and to the other members."""

from __future__ import annotations

import json
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import fields
from functools import cache
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any

from skep.postgres_member.core.config import (
    CERTIFICATE,
    ETCD_PORT,
    KEY,
    PATRONI_PORT,
    PEER_PORT,
    MemberConfig,
)
from skep.postgres_member.core.formation import SLOTS, MemberReport

_TIMEOUT_S = 5.0


@cache
def load_tls(*, is_server: bool) -> ssl.SSLContext:
    """Return a context that accepts only the group's certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(CERTIFICATE, KEY)
    context.load_verify_locations(CERTIFICATE)
    return context


def call_etcd(path: str, body: dict[str, Any]) -> Any:
    """Call a method of etcd's API. Like all calls here, it raises OSError for any failure."""
    connection = HTTPConnection("127.0.0.1", ETCD_PORT, timeout=_TIMEOUT_S)
    return _decode(*_send(connection, f"/v3/{path}", body))


def call_patroni(path: str, body: object = None, timeout_s: float = _TIMEOUT_S) -> tuple[int, str]:
    """Return the status and text of Patroni's response."""
    return _send(_connect("127.0.0.1", PATRONI_PORT, timeout_s), path, body)


def call_member(
    config: MemberConfig, slot: int, path: str, body: object = None, timeout_s: float = _TIMEOUT_S
) -> Any:
    """Call a member's program. The path names the slot, since an address may have a new owner."""
    host = "127.0.0.1" if slot == config.slot else config.format_host(slot)
    return _decode(*_send(_connect(host, PEER_PORT, timeout_s), f"/{slot}/{path}", body))


def fetch_reports(config: MemberConfig, slots: Sequence[int] = ()) -> list[MemberReport]:
    """Return the reports of the members that answer; by default, of the other two."""
    known = {field.name for field in fields(MemberReport)}

    def fetch(slot: int) -> MemberReport | None:
        try:
            values = call_member(config, slot, "report", timeout_s=3)
        except OSError:
            return None
        return MemberReport(**{name: values[name] for name in known & values.keys()})

    with ThreadPoolExecutor() as pool:
        reports = pool.map(fetch, slots or [slot for slot in SLOTS if slot != config.slot])
        return [report for report in reports if report]


def _connect(host: str, port: int, timeout_s: float) -> HTTPSConnection:
    return HTTPSConnection(host, port, timeout=timeout_s, context=load_tls(is_server=False))


def _send(connection: HTTPConnection, path: str, body: object) -> tuple[int, str]:
    try:
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        return response.status, response.read().decode()
    except HTTPException as error:
        raise ConnectionError(repr(error)) from error
    finally:
        connection.close()


def _decode(status: int, text: str) -> Any:
    if status != 200:
        raise ConnectionError(text)
    try:
        return json.loads(text)
    except ValueError as error:
        raise ConnectionError("the response is incomplete") from error
