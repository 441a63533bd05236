#!/bin/sh -e
# As in Gitea's rootless image, each variable GITEA__section__KEY becomes a setting.
mkdir -p "$HOME"
[ -e /etc/gitea/app.ini ] || printf '%s\n' '[server]' START_SSH_SERVER=true SSH_LISTEN_PORT=2222 \
    '[database]' DB_TYPE=sqlite3 PATH=/var/lib/gitea/data/gitea.db >/etc/gitea/app.ini
env | sed -n 's/_0X2E_/./g; s/^GITEA__\([a-z0-9._]*\)__\(.*\)/[\1]\n\2/p' >>/etc/gitea/app.ini
exec "$@"
