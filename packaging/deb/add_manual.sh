#!/usr/bin/env bash
# Copy the manual into a package's /usr/share/doc/skep.
#   add_manual.sh FOLDER [SITE]   SITE, from `make docs`, becomes FOLDER/html
# The pages keep the paths that messages name, such as docs/reference/scale.md.
set -euo pipefail
cd "$(dirname "$0")/../.."

doc=$1
site=${2:-}

mkdir -p "$doc"
cp -r README.md docs "$doc/"
if [ -n "$site" ]; then cp -r "$site" "$doc/html"; fi
chmod -R u=rwX,go=rX "$doc"
grep -v '^#' packaging/deb/old_pages.txt | while read -r name page; do
    ln -s "docs/$page" "$doc/$name"
done
