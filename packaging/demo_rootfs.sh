#!/usr/bin/env bash
# Print a tar of the demo images' root file system: busybox, and a web server in /www.
# The server shows $VERSION, its host name and the secret `greeting`; version `bad` answers HTTP 500.
set -euo pipefail

rootfs=$(mktemp -d)
trap 'rm -rf "$rootfs"' EXIT
chmod 755 "$rootfs" # mktemp makes it private
umask 022
mkdir -p "$rootfs"/{bin,etc,tmp,www/cgi-bin}
chmod 1777 "$rootfs/tmp"
cp /bin/busybox "$rootfs/bin/busybox"
/bin/busybox --list | while read -r applet; do
    [ "$applet" = busybox ] || ln -s busybox "$rootfs/bin/$applet"
done

cat >"$rootfs/www/serve" <<'END'
#!/bin/sh
# As process 1, httpd itself would ignore SIGTERM.
trap 'exit 0' TERM
httpd -f -p 80 -h /www &
wait $!
END
cat >"$rootfs/www/cgi-bin/index.cgi" <<'END'
#!/bin/sh
[ "$VERSION" != bad ] || printf 'Status: 500 Internal Server Error\r\n'
printf 'Content-Type: text/plain\r\n\r\n'
echo "$(cat /run/secrets/greeting 2>/dev/null || echo hello) from version $VERSION in $(hostname)"
END
chmod +x "$rootfs/www/serve" "$rootfs/www/cgi-bin/index.cgi"

tar -C "$rootfs" -c --owner=0 --group=0 --numeric-owner .
