name: shop
services:
  web:
    image: shop:${VERSION:?}
    command: serve --title "My shop" '#1' a\ b #2
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    env_file:
      - web.env
      - {path: missing.env, required: false}
    environment:
      DEBUG: false
      PROJECT: ${COMPOSE_PROJECT_NAME}
      FROM_DOTENV:
      VERSION: 1.10
      FROM_SHELL: ""
    ports: ["127.0.0.1:8080:80", {name: admin, target: 81, published: "8081", host_ip: "::1", protocol: tcp, mode: host}, "9000-9001:90-91/udp"]
    configs: [{source: settings, target: /etc/shop.conf, mode: 0440}]
    secrets: [password]
    scale: 2
    cpus: 0.5
    mem_limit: 256m
    mem_reservation: 64m
    memswap_limit: 512m
    pids_limit: 100
    group_add: [audio, "44"]
    dns_opt: ["ndots:1"]
    shm_size: 128m
    tmpfs: ["/run:size=1m,mode=1777"]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
  db:
    image: db:1
    healthcheck: {test: ready, interval: 2s}
    volumes: ["data:/data", "./init:/init:ro"]
  migrate:
    image: shop:${VERSION}
    depends_on: [db]
    restart: "no"
  debug:
    image: debug:1
    profiles: [debug]
  metrics:
    image: metrics:1
    network_mode: host
    profiles: [monitoring]
volumes:
  data:
secrets:
  password: {environment: PASSWORD}
configs:
  settings:
    content: |
      version = ${VERSION}
