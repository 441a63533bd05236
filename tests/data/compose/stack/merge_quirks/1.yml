services:
  app:
    image: app:1
    command: one
    init: true
    read_only: true
    user: somebody
    stop_grace_period: 5s
    dns: [192.0.2.1]
    environment: {A: base, B: base}
    healthcheck: {test: [CMD, one]}
    logging: {driver: json-file}
    networks:
      a: {aliases: [one], driver_opts: {x: "1"}}
      b: {aliases: [one]}
      c: {aliases: [one]}
      d:
      e: {aliases: [one]}
    ports: ["53:53/tcp", "53:53/udp", "80:80", "1000", "1001"]
    configs: [{source: a, target: /one}, {source: a, target: /two}]
    volumes: ["data:/data"]
    deploy:
      update_config: {delay: 5s}
      placement: {max_replicas_per_node: 1}
networks: {a: {internal: true}, b: , c: , d: , e: }
volumes:
  data: {driver: local, labels: {a: b}}
configs:
  a: {file: 1.yml, labels: {a: b}}
