# The shape of grafana/loki, examples/getting-started/docker-compose.yaml
version: "3"
x-all: &all {image: $HUB/app:$TAG, networks: [loki]}
services:
  read: &loki
    image: $HUB/app:$TAG
    command: -config=/etc/loki/config.yaml -target=read
    ports: ["8139:8000", 8000]
    volumes: ["./loki.yaml:/etc/loki/config.yaml"]
    depends_on: [minio]
    healthcheck: &check {test: [CMD-SHELL, healthy || exit 1], interval: 10s, retries: 5}
    networks: {loki: {aliases: [loki]}}
  write: {<<: *loki, ports: ["8140:8000", 8000]}
  promtail: {<<: *all, volumes: ["./promtail.yaml:/etc/promtail/config.yaml:ro", "/var/run/docker.sock:/var/run/docker.sock"], depends_on: [gateway]}
  minio: {<<: *all, image: $HUB/minio:$TAG, entrypoint: [sh, -euc, "mkdir -p /data/chunks && exec serve"], ports: [8000], volumes: ["./.data/minio:/data"], healthcheck: *check}
  grafana: {<<: *all, depends_on: [gateway], ports: ["8141:8000"], healthcheck: *check}
  gateway:
    <<: *all
    depends_on: [read, write]
    entrypoint: [sh, -euc, "cat <<END >/etc/proxy.conf\npass http://write\\$$uri;\nEND\nexec serve"]
    ports: ["8142:8000"]
    healthcheck: *check
  flog: {<<: *all, command: -f json -l}
networks: {loki: }
---
files: {loki.yaml: "join: [loki]", promtail.yaml: scrape}
