#!/usr/bin/env bash
# Create the two keys that sign releases, in a new folder outside the clone.
#   make_keys.sh FOLDER
# checksums.key (OpenSSH) signs SHA256SUMS, and apt.key (OpenPGP) signs the apt repository.
set -euo pipefail

[ $# -eq 1 ] || { echo "usage: make_keys.sh FOLDER" >&2; exit 2; }
[ ! -e "$1" ] || { echo "$1 exists: installed clients trust only their release's keys, so keep them" >&2; exit 1; }
"$(dirname "$0")/../system_packages.sh" release
umask 077
work=$(mktemp -d)
trap 'gpgconf --homedir "$work" --kill all; rm -rf "$work"' EXIT

mkdir "$work/keys"
ssh-keygen -q -t ed25519 -N '' -C 'Skep releases' -f "$work/keys/checksums.key"
gpg=(gpg --homedir "$work" --batch --quiet --pinentry-mode loopback --passphrase '')
"${gpg[@]}" --quick-generate-key 'Skep releases' ed25519 sign never
"${gpg[@]}" --armor --output "$work/keys/apt.key" --export-secret-keys
mv "$work/keys" "$1"
