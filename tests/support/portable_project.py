"""A compose project with all that a client's own system could distort."""

from __future__ import annotations

from pathlib import Path

GREETING = "Grüße, 世界"
PAGE = f"{GREETING}\r\n\x1a\n".encode()

_COMPOSE_FILE = """\
services:
  web:
    image: {image}
    command: /srv/start.sh
    working_dir: /srv
    stop_signal: SIGUSR1
    env_file: settings/web.env
    secrets: [key]
    ulimits: {{nofile: 4096}}
    tmpfs: [/run/web]
    volumes:
      - ./scripts/start.sh:/srv/start.sh:ro
      - ./html:/srv/html:ro
      - ./data:/srv/data
      - ~/shop-cache:/srv/cache
      - /dev/null:/srv/null
  worker:
    image: {image}
    command: sleep 999
    stop_signal: SIGKILL
    secrets: [key]
    deploy:
      labels:
        skep.secrets.change-mode: signal
        skep.secrets.change-signal: SIGPWR
secrets:
  key:
    file: settings/key.bin
"""
_START = "#!/bin/sh\ntrap exit USR1\necho $GREETING\nhttpd -h html\nsleep 999 & wait\n"


def write_project(directory: Path, image: str) -> Path:
    """Write the project, as an editor on Windows would, and return its directory."""
    files = {
        "compose.yaml": _COMPOSE_FILE.format(image=image).replace("\n", "\r\n").encode("utf-8-sig"),
        "settings/web.env": f"GREETING={GREETING}\r\n".encode(),
        "settings/key.bin": bytes(range(256)),
        "scripts/start.sh": _START.encode(),
        "html/index.html": PAGE,
        "html/css/site.css": b"p {}\n",
    }
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
        (directory / name).chmod(0o755 if name.endswith(".sh") else 0o644)
    return directory
