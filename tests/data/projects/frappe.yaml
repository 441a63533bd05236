# The shape of frappe/frappe_docker, pwd.yml
version: "3"
services:
  backend: &bench
    image: $HUB/app:$TAG
    networks: [bench]
    deploy: &again {restart_policy: {condition: on-failure}}
    volumes: ["sites:/bench/sites", "logs:/bench/logs"]
  configurator:
    <<: *bench
    deploy: &never {restart_policy: {condition: none}}
    entrypoint: [sh, -c]
    command: ["once $$RECORD; true"]
    environment: {RECORD: /bench/sites/configurator.runs}
  create-site: {<<: *bench, deploy: *never, entrypoint: [once], command: [/bench/sites/create-site.runs]}
  frontend: {<<: *bench, depends_on: [websocket], ports: ["8102:8000"], environment: {RECURSIVE: "off", TIMEOUT: 120}}
  queue-long: *bench
  queue-short: *bench
  scheduler: *bench
  websocket: *bench
  db:
    image: $HUB/mysql:$TAG
    networks: [bench]
    deploy: *again
    healthcheck: {test: healthy --password=admin, interval: 1s, retries: 20}
    volumes: ["frappe-rows:/var/lib/mysql"]
  redis-queue: {image: $HUB/redis:$TAG, networks: [bench], deploy: *again, volumes: ["frappe-queue:/data"]}
  redis-cache: {image: $HUB/redis:$TAG, networks: [bench], deploy: *again}
volumes: {frappe-rows: , frappe-queue: , sites: , logs: }
networks: {bench: {driver: bridge}}
---
name: pwd.yml
ends: {configurator: volume/sites/configurator.runs, create-site: volume/sites/create-site.runs}
