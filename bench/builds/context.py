"""The build context of all Dockerfiles in the comparison."""

from __future__ import annotations

import io
import os
import tarfile
from pathlib import Path

_OLD_S = 1_577_836_800  # 2020: older than any file that a build creates
_FILES: dict[str, str | bytes] = {
    ".dockerignore": "*.log\n!kept.log\n**/node_modules\n.git\n# a comment\nsecret*\n",
    ".env": "A=1\n",
    "Cargo.lock": "lock\n",
    "Cargo.toml": "[package]\n",
    "LICENSE": "free\n",
    "conf/app.ini": "[server]\nport = 3000\n",
    "conf/ldap.toml": "[ldap]\n",
    "debug.log": "left out\n",
    "dist/linux/amd64/server": "#!/bin/sh\necho server\n",
    "docker/10-first.sh": "#!/bin/sh\necho first\n",
    "docker/20-second.sh": "#!/bin/sh\necho second\n",
    "docker/entrypoint.sh": '#!/bin/sh\nexec "$@"\n',
    "docker/healthcheck.sh": "#!/bin/sh\nexit 0\n",
    "docker/rootfs/etc/services/app/run": "#!/bin/sh\n",
    "docker/rootfs/usr/local/bin/tool": "#!/bin/sh\n",
    "go.mod": "module app\n",
    "go.sum": "sum\n",
    "kept.log": "brought back\n",
    "locale/de/LC_MESSAGES/app.json": "{}\n",
    "locale/fr/LC_MESSAGES/app.json": "{}\n",
    "node_modules/left/index.js": "left out\n",
    "package-lock.json": "{}\n",
    "package.json": '{"name": "app"}\n',
    "pom.xml": "<project/>\n",
    "public/assets/app.css": "body {}\n",
    "public/assets/app.js": "run()\n",
    "public/index.html": "<html></html>\n",
    "pyproject.toml": "[project]\n",
    "requirements.txt": "flask==3\n",
    "secret.key": "left out\n",
    "src/lib/data.bin": bytes(range(256)) * 400,
    "src/lib/util.c": "int util(void) { return 1; }\n",
    "src/main.c": "int main(void) { return 0; }\n",
    "uv.lock": "lock\n",
    "with space/a file.txt": "blanks\n",
}
_LINKS = {
    "public/latest": "assets",
    "src/link.c": "main.c",
    "src/gone": "../missing",
    "current.ini": "conf/app.ini",
}


def make_context(directory: Path) -> None:
    """Fill a directory with files, links and an archive, all with the same old mtime."""
    for name, content in _FILES.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        is_executable = path.read_bytes().startswith(b"#!") and name != "docker/healthcheck.sh"
        path.chmod(0o755 if is_executable else 0o644)
    for name, target in _LINKS.items():
        (directory / name).symlink_to(target)
    (directory / "private").mkdir(mode=0o700)
    (directory / "empty").mkdir()
    (directory / "release.tar.gz").write_bytes(_archive())
    for path in sorted(directory.rglob("*"), reverse=True):
        os.utime(path, (_OLD_S, _OLD_S), follow_symlinks=False)


def _archive() -> bytes:
    """Return an archive with a non-root owner, a setuid binary, links and a directory."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as tar:
        for name, kind, mode in (
            ("release", tarfile.DIRTYPE, 0o750),
            ("release/program", tarfile.REGTYPE, 0o4755),
            ("release/copy", tarfile.LNKTYPE, 0o4755),
            ("release/current", tarfile.SYMTYPE, 0o777),
        ):
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode, entry.mtime, entry.uid, entry.gid = kind, mode, _OLD_S, 33, 33
            entry.linkname = {"release/copy": "release/program", "release/current": "program"}.get(
                name, ""
            )
            entry.size = 4 if kind == tarfile.REGTYPE else 0
            tar.addfile(entry, io.BytesIO(b"run\n"))
    return buffer.getvalue()
