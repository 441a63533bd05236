name: synapse
services:
  web:
    image: matrixdotorg/synapse:${VERSION}
    restart: unless-stopped
    environment: {SYNAPSE_CONFIG_PATH: /config/homeserver.yaml}
    configs: [{source: homeserver, target: /config/homeserver.yaml}]
    secrets: [db_password, registration_secret, signing_key]
    volumes: ["media:/data"]
    depends_on: [db]
    x-skep:
      http: {port: 8008}
      secrets: {env: {PGPASSWORD: db_password}}
  db:
    image: postgres:17
    environment:
      POSTGRES_USER: synapse
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
      POSTGRES_INITDB_ARGS: --encoding=UTF-8 --lc-collate=C --lc-ctype=C
    secrets: [db_password]
    volumes: ["rows:/var/lib/postgresql/data"]
volumes:
  rows:
  media:
configs:
  homeserver:
    content: |
      server_name: example.com
      public_baseurl: https://${DOMAIN}/
      listeners:
        - {port: 8008, type: http, x_forwarded: true, resources: [{names: [client]}]}
      database: {name: psycopg2, args: {host: db, user: synapse, cp_min: 5, cp_max: 10}}
      media_store_path: /data/media_store
      pid_file: /data/homeserver.pid
      registration_shared_secret_path: /run/secrets/registration_secret
      signing_key_path: /run/secrets/signing_key
      rc_message: {per_second: 100, burst_count: 1000}
      caches: {sync_response_cache_duration: 0}  # the cache also keeps errors
      report_stats: false
      trusted_key_servers: []
secrets:
  db_password: {file: secrets/db_password}
  registration_secret: {file: secrets/registration_secret}
  signing_key: {file: secrets/signing_key}
