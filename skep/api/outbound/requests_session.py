"""Configure a `requests` session with Skep's proxies and CAs, for the ACME and TUF libraries.

`requests` is large, so the functions import it lazily. Call them in a thread.
"""

from __future__ import annotations

import os
import ssl
from typing import TYPE_CHECKING, Any

from skep.api.errors import InvalidArgument
from skep.api.outbound.blocking import describe_tunnel_refusal
from skep.api.outbound.core.proxies import read_proxies, select_proxy

if TYPE_CHECKING:
    import requests


def create_session(tls: ssl.SSLContext) -> requests.Session:
    """Return a session that uses Skep's proxy and CA settings."""
    import requests  # noqa: PLC0415 - a large library

    class OutboundAdapter(requests.adapters.HTTPAdapter):
        """Overrides the library's proxy selection and TLS context."""

        def send(self, request: requests.PreparedRequest, *args: Any, **kwargs: Any) -> Any:
            try:
                proxy = select_proxy(
                    read_proxies(os.environ, reads_all_proxy=True), request.url or ""
                )
            except InvalidArgument as error:
                raise requests.ConnectionError(error.message) from error
            kwargs["proxies"] = {"all": proxy} if proxy else {}
            return super().send(request, *args, **kwargs)

        def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
            host_params, pool_kwargs = super().build_connection_pool_key_attributes(*args, **kwargs)
            if host_params["scheme"] == "https":
                return host_params, {**pool_kwargs, "ssl_context": tls}
            return host_params, pool_kwargs

    session = requests.Session()
    session.headers["User-Agent"] = "skep"
    for scheme in ("http://", "https://"):
        session.mount(scheme, OutboundAdapter())
    return session


def build_child_environment() -> dict[str, str]:
    """Return the variables for a process whose library calls `requests`, and takes no session."""
    direct = read_proxies(os.environ).direct
    loopback = "localhost", "127.0.0.0/8", "::1"
    return {
        "REQUESTS_CA_BUNDLE": ssl.get_default_verify_paths().cafile or "",
        **os.environ,
        "no_proxy": "*" if "*" in direct else ",".join((*direct, *loopback)),
        "NETRC": os.devnull,  # an entry there would replace the library's credentials
    }


def describe_root_cause(error: BaseException) -> str:
    """Describe a connection error by its innermost cause, and say if the proxy failed."""
    import requests  # noqa: PLC0415 - a large library

    is_proxy_error = isinstance(error, requests.exceptions.ProxyError)
    while (cause := error.__cause__ or error.__context__) is not None:
        error = cause
    message = getattr(error, "verify_message", None) or getattr(error, "strerror", None)
    reason = describe_tunnel_refusal(message or error)
    needs_proxy_prefix = is_proxy_error and not reason.startswith("the proxy")
    return f"cannot connect to the proxy: {reason}" if needs_proxy_prefix else reason
