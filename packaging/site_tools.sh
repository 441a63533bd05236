#!/usr/bin/env bash
# Download iframe-worker, which runs the site's search on file:// pages; quick when it is there.
# npm is not used, so that `make deb` needs no Node.js.
set -euo pipefail
cd "$(dirname "$0")/.."
. packaging/install_once.sh

version=1.0.4
sha256=e8c5d12d87829c503afba01d67772ea9f4aba5b7ae57a0c98e1917711030efbb
registry=${NPM_CONFIG_REGISTRY:-https://registry.npmjs.org}
target=build/iframe-worker

download() { # download URL FILE
    .venv/bin/python - "$@" <<'END'
import http.client, pathlib, sys, urllib.request

try:
    with urllib.request.urlopen(sys.argv[1], timeout=60) as response:
        pathlib.Path(sys.argv[2]).write_bytes(response.read())
except (OSError, ValueError, http.client.HTTPException) as error:
    sys.exit(
        f"Cannot download iframe-worker: {error}. "
        "Check the network, or set NPM_CONFIG_REGISTRY to a mirror of npm's registry."
    )
END
}

install_iframe_worker() {
    echo "Installing $target"
    archive=$(mktemp)
    trap 'rm -f "$archive"' EXIT
    download "${registry%/}/iframe-worker/-/iframe-worker-$version.tgz" "$archive"
    sha256sum --check --quiet <<<"$sha256  $archive"
    tar -xzf "$archive" -C "$target" --no-same-owner --strip-components=1 package/LICENSE package/shim/index.js
}

mkdir -p "$target"
lock_directory "$target"
install_once "$target" "$sha256" install_iframe_worker
