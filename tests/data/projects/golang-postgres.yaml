# The shape of docker/awesome-compose, nginx-golang-postgres/compose.yaml
services:
  backend:
    build: {context: backend, target: builder}
    secrets: [db-password]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: $HUB/postgres:$TAG
    restart: always
    user: www
    secrets: [db-password]
    volumes: ["golang-rows:/var/lib/postgresql/data"]
    expose: [5432]
    healthcheck: {test: [CMD, healthy], interval: 10s}
  proxy:
    image: $HUB/app:$TAG
    volumes: [{type: bind, source: ./proxy/nginx.conf, target: /etc/nginx/conf.d/default.conf, read_only: true}]
    ports: ["80:8000"]
    depends_on: [backend]
volumes: {golang-rows: }
secrets: {db-password: {file: db/password.txt}}
---
files: {db/password.txt: swordfish, proxy/nginx.conf: proxy, backend/Dockerfile: "FROM $HUB/app:$TAG AS builder"}
