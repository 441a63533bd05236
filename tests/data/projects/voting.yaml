# The shape of dockersamples/example-voting-app, docker-compose.images.yml
services:
  vote: {image: $HUB/app:$TAG, depends_on: {redis: &healthy {condition: service_healthy}}, ports: ["8125:8000"], networks: [front, back]}
  result: {image: $HUB/app:$TAG, depends_on: {db: *healthy}, ports: ["8126:8000"], networks: [front, back]}
  worker: {image: $HUB/app:$TAG, depends_on: {redis: *healthy, db: *healthy}, networks: [back]}
  redis:
    image: $HUB/redis:$TAG
    volumes: ["./healthchecks:/healthchecks"]
    healthcheck: {test: /healthchecks/redis.sh, interval: 5s}
    networks: [back]
  db:
    image: $HUB/postgres:$TAG
    volumes: ["voting-rows:/var/lib/postgresql/data", "./healthchecks:/healthchecks"]
    healthcheck: {test: /healthchecks/db.sh, interval: 5s}
    networks: [back]
volumes: {voting-rows: }
networks: {front: , back: }
---
name: docker-compose.images.yml
files: {healthchecks/redis.sh: "#!/bin/sh\nhealthy", healthchecks/db.sh: "#!/bin/sh\nhealthy"}
