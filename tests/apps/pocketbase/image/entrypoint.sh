#!/bin/sh -e
/pb/pocketbase superuser upsert "$PB_ADMIN_EMAIL" "$PB_ADMIN_PASSWORD" --encryptionEnv=PB_ENCRYPTION_KEY
exec /pb/pocketbase "$@" --encryptionEnv=PB_ENCRYPTION_KEY
