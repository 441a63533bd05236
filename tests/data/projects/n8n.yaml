# The shape of n8n-io/n8n-hosting, docker-compose/withPostgresAndWorker/docker-compose.yml
x-main: &main
  image: $HUB/app:$TAG
  restart: always
  environment: ["DATABASE=${DB_NAME}", "KEY=${KEY}"]
  volumes: ["home:/home/node/.n8n"]
  depends_on: {redis: {condition: service_healthy}, postgres: {condition: service_healthy}}
services:
  postgres:
    image: $HUB/postgres:$TAG
    restart: always
    environment: [DB_NAME, DB_PASSWORD]
    volumes: ["n8n-rows:/var/lib/postgresql/data", "./users.sh:/docker-entrypoint-initdb.d/users.sh"]
    healthcheck: {test: [CMD-SHELL, "healthy ${DB_NAME}"], interval: 5s, retries: 10}
  redis:
    image: $HUB/redis:$TAG
    restart: always
    volumes: ["n8n-queue:/data"]
    healthcheck: {test: [CMD, healthy], interval: 5s, retries: 10}
  n8n: {<<: *main, ports: ["8101:8000"]}
  n8n-worker: {<<: *main, command: worker, depends_on: [n8n]}
  n8n-runner: {image: $HUB/app:$TAG, restart: always, depends_on: [n8n]}
  n8n-worker-runner: {image: $HUB/app:$TAG, restart: always, depends_on: [n8n-worker]}
volumes: {n8n-rows: , home: , n8n-queue: }
---
files: {.env: "DB_NAME=flows\nDB_PASSWORD=swordfish\nKEY=k3y-of-flows", users.sh: "#!/bin/sh"}
