name: pocketbase
services:
  web:
    image: example/pocketbase:${VERSION}
    restart: unless-stopped
    environment: {PB_ADMIN_EMAIL: admin@example.com}
    secrets: [admin_password, encryption_key]
    volumes: ["data:/pb/pb_data"]
    x-skep:
      http: {port: 8080}
      secrets: {env: {PB_ADMIN_PASSWORD: admin_password, PB_ENCRYPTION_KEY: encryption_key}}
      database: sqlite
      database.path: /pb/pb_data/data.db
volumes:
  data:
secrets:
  admin_password: {file: secrets/admin_password}
  encryption_key: {file: secrets/encryption_key}
