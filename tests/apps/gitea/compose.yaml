# The paths and the SSH port are those of the rootless image.
name: gitea
services:
  web:
    image: gitea/gitea:${VERSION}
    restart: always
    environment:
      GITEA__server__ROOT_URL: https://${DOMAIN}/
      GITEA__security__INSTALL_LOCK: "true"
      GITEA__security__INTERNAL_TOKEN_URI: file:/run/secrets/internal_token
      GITEA__oauth2__JWT_SIGNING_ALGORITHM: EdDSA
      GITEA__oauth2__JWT_SIGNING_PRIVATE_KEY_FILE: /run/secrets/signing_key
      GITEA__cron_0X2E_update_checker__ENABLED: "false"
    secrets: [internal_token, signing_key]
    ports: ["2222:2222"]
    volumes: ["data:/var/lib/gitea", "config:/etc/gitea"]
    x-skep:
      http: {port: 3000}
      database: sqlite
      database.path: /var/lib/gitea/data/gitea.db
volumes:
  data:
  config:
secrets:
  internal_token: {file: secrets/internal_token}
  signing_key: {file: secrets/signing_key}
