#!/usr/bin/env bash
# Install Node.js and the pinned packages of skep/dashboard/web; quick when nothing changed.
# Only development needs them: the built files in skep/dashboard/static are committed.
#   dashboard_tools.sh         for building and linting
#   dashboard_tools.sh files   for tests, which only read the packages, so any Node.js will do
set -euo pipefail
cd "$(dirname "$0")/../skep/dashboard/web"
. ../../../packaging/install_once.sh

lock_directory . # not node_modules, which `npm ci` first deletes

../../../packaging/system_packages.sh dashboard 9<&-
if [ "${1:-}" != files ] && ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; then
    echo "The dashboard's tools need Node.js 26 or newer on PATH, not $(node --version)." >&2
    exit 1
fi

install_packages() {
    echo "Installing skep/dashboard/web/node_modules"
    npm ci --include=dev --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error
}
install_once node_modules "$(cat package.json package-lock.json | sha256sum)" install_packages
