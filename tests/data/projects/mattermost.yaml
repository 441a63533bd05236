# The shape of mattermost/docker, docker-compose.yml
services:
  postgres:
    <<: &hardened {restart: "${RESTART}", security_opt: ["no-new-privileges:true"], pids_limit: 100}
    image: $HUB/postgres:$TAG
    read_only: true
    tmpfs: [/tmp, /var/run/postgresql]
    volumes: ["${ROWS}:/var/lib/postgresql/data"]
    environment: [TZ, POSTGRES_PASSWORD]
  mattermost:
    <<: *hardened
    image: $HUB/checked:$TAG
    depends_on: [postgres]
    mem_reservation: 256M
    mem_limit: 1G
    read_only: ${READ_ONLY}
    tmpfs: [/tmp]
    volumes: ["${APP}/config:/mattermost/config:rw", "${APP}/data:/mattermost/data:rw", "${APP}/client/plugins:/mattermost/client/plugins:rw"]
    environment: [TZ, DATA_SOURCE]
---
files:
  .env: |-
    RESTART=unless-stopped
    READ_ONLY=false
    TZ=UTC
    ROWS=./volumes/db
    APP=./volumes/app
    POSTGRES_PASSWORD=swordfish
    DATA_SOURCE=postgres://chat:${POSTGRES_PASSWORD}@postgres/chat?sslmode=disable&timeout=10
