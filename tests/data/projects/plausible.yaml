# The shape of plausible/community-edition, compose.yml
services:
  plausible_db:
    image: $HUB/postgres:$TAG
    restart: always
    volumes: ["plausible-rows:/var/lib/postgresql/data"]
    healthcheck: &check {test: [CMD-SHELL, healthy], start_period: 1m}
  plausible_events_db:
    image: $HUB/app:$TAG
    restart: always
    volumes:
      - events:/var/lib/clickhouse
      - logs:/var/log/clickhouse
      - ./clickhouse/logs.xml:/etc/clickhouse/config.d/logs.xml:ro
      - ./clickhouse/ipv4.xml:/etc/clickhouse/config.d/ipv4.xml:ro
    ulimits: &files {nofile: {soft: 4096, hard: 4096}}
    healthcheck: *check
  plausible:
    image: $HUB/app:$TAG
    restart: always
    command: sh -c "migrate && run"
    depends_on: {plausible_db: {condition: service_healthy}, plausible_events_db: {condition: service_healthy}}
    volumes: ["data:/var/lib/plausible"]
    ulimits: *files
    environment: ["BASE_URL=${BASE_URL}", MAILER_NAME, UNSET_OPTION]
volumes: {plausible-rows: , events: , logs: , data: }
---
name: compose.yml
files: {.env: "BASE_URL=https://example.com\nMAILER_NAME=Stats", clickhouse/logs.xml: <logs/>, clickhouse/ipv4.xml: <ipv4/>}
