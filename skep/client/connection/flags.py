"""Docker's global flags that choose a daemon, accepted by every command that calls the API."""

from __future__ import annotations

import argparse

VALUE_FLAGS = {
    "--host": ("ADDRESS", "daemon or manager to connect to: unix://, tcp:// or ssh://"),
    "--context": ("CONTEXT", "Docker context to use, instead of DOCKER_HOST or the current one"),
    "--config": ("DIRECTORY", "Docker's configuration (default: $DOCKER_CONFIG, or ~/.docker)"),
    "--tlscacert": ("FILE", "CA certificates that verify the daemon (default: ca.pem)"),
    "--tlscert": ("FILE", "the client's TLS certificate (default: cert.pem)"),
    "--tlskey": ("FILE", "the client's TLS private key (default: key.pem)"),
}
SWITCHES = {
    "--tls": "use TLS, without verifying the daemon's certificate",
    "--tlsverify": "use TLS, and verify the daemon's certificate",
}
_COMMON_FLAGS = ("--host", "--context")
"""The help of a command shows these flags; `skep help --all` shows all."""


def add_connection_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags. Their values are None unless given on the command line."""
    for flag, (metavar, text) in VALUE_FLAGS.items():
        parser.add_argument(
            *(("-H", flag) if flag == "--host" else (flag,)),
            dest="docker_config" if flag == "--config" else None,
            metavar=metavar,
            help=text if flag in _COMMON_FLAGS else argparse.SUPPRESS,
        )
    for flag in SWITCHES:
        # Go accepts `--flag=false`. argparse cannot parse that, so register each form as a flag.
        for value, names in ((True, ("", "=true", "=1")), (False, ("=false", "=0"))):
            parser.add_argument(
                *(flag + name for name in names),
                dest=flag.removeprefix("--"),
                action="store_const",
                const=value,
                help=argparse.SUPPRESS,
            )


def describe_connection_flags() -> list[tuple[str, str]]:
    """Return each flag as it is written before a command, with its help text."""
    short_names = {"--host": "-H, ", "--context": "-c, "}
    return [
        *(
            (f"{short_names.get(flag, '    ')}{flag} {metavar}", text)
            for flag, (metavar, text) in VALUE_FLAGS.items()
        ),
        *((f"    {flag}", text) for flag, text in SWITCHES.items()),
    ]
