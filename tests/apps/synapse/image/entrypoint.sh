#!/bin/sh -e
# As in Synapse's image, the server runs as user 991, and migrates before it listens.
chown 991:991 /data
exec setpriv --reuid=991 --regid=991 --clear-groups synapse_homeserver --config-path "$SYNAPSE_CONFIG_PATH"
