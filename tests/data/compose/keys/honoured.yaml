# Every key that has an effect: the result changes if any one is removed.
name: shop
include:
  - {path: other.yaml, env_file: a.env, project_directory: ..}
services:
  a:
    image: app
    pull_policy: build
    build:
      context: app
      dockerfile: Containerfile
      additional_contexts: {a: b}
      args: [A=1]
      cache_from: [a]
      extra_hosts: [a=192.0.2.1]
      labels: [a=1]
      network: none
      no_cache: true
      pull: true
      secrets: [{source: a, target: b}]
      shm_size: 1m
      target: a
      ulimits: {nofile: {soft: 1, hard: 2}}
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN]
    cgroup: host
    command: a
    configs: [{source: a, target: /b, uid: "1", gid: "1", mode: 0400}]
    cpus: 1
    depends_on: {b: {condition: service_healthy}, missing: {required: false}}
    device_cgroup_rules: ["c 1:* r"]
    devices: [{source: /dev/a, target: /dev/b, permissions: r}]
    dns: [192.0.2.1]
    dns_opt: [rotate]
    dns_search: [example.com]
    entrypoint: a
    env_file: [{path: c.env, format: raw}, {path: missing.env, required: false}]
    environment: [A=1]
    extends: {file: other.yaml, service: base}
    extra_hosts: [a=192.0.2.1]
    gpus: [{count: 1}]
    group_add: [audio]
    healthcheck: {test: a, interval: 1s, timeout: 1s, retries: 1, start_period: 1s, start_interval: 1s}
    hostname: a
    init: true
    ipc: host
    isolation: default
    label_file: b.env
    labels: [a=1]
    logging: {driver: local, options: {max-size: 1m}}
    mem_limit: 8m
    mem_reservation: 8m
    mem_swappiness: 1
    memswap_limit: 16m
    networks: {a: {aliases: [a1], driver_opts: {a: "1"}}, b: }
    oom_score_adj: 1
    pid: host
    pids_limit: 1
    platform: linux/arm64
    ports: [{name: a, target: 1, published: 2, host_ip: 127.0.0.1, protocol: udp, mode: host}]
    privileged: true
    read_only: true
    restart: always
    scale: 2
    secrets: [{source: a, target: b, uid: "1", gid: "1", mode: 0400}, d]
    security_opt: [no-new-privileges]
    shm_size: 1m
    stdin_open: true
    stop_grace_period: 1s
    stop_signal: SIGINT
    sysctls: [a=1]
    tmpfs: /a
    tty: true
    ulimits: {nofile: {soft: 1, hard: 2}}
    userns_mode: host
    volumes:
      - {type: volume, source: a, target: /b, read_only: true, consistency: cached, volume: {nocopy: true, subpath: a, labels: [b=1]}}
      - {type: bind, source: /a, target: /c, bind: {propagation: shared, create_host_path: true, recursive: disabled}}
      - {type: tmpfs, target: /d, tmpfs: {size: 1m, mode: 0700}}
      - {type: image, source: app, target: /e, image: {subpath: a}}
      - b1:/f
    working_dir: /a
  built:
    build: {dockerfile_inline: FROM a, platforms: [linux/amd64]}
  b:
    image: app
    user: a
    uts: host
    network_mode: host
    healthcheck: {disable: true}
    configs: [d]
    deploy:
      mode: replicated-job
      replicas: 2
      endpoint_mode: dnsrr
      labels: [a=1]
      update_config: {parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.1, order: start-first}
      rollback_config: {parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.1, order: start-first}
      resources:
        limits: {cpus: 1, memory: 8m, pids: 1}
        reservations:
          cpus: 1
          memory: 8m
          generic_resources: [{discrete_resource_spec: {kind: a, value: 1}}]
          devices: [{driver: cdi, device_ids: [a.com/b=c]}, {capabilities: [gpu], count: 1}]
      restart_policy: {condition: none, delay: 1s, max_attempts: 1, window: 1s}
      placement: {constraints: [node.role == worker], preferences: [{spread: node.labels.a}], max_replicas_per_node: 1}
  c:
    image: app
    profiles: [a]
  d:
    image: app
    gpus: [{device_ids: [a]}]
networks:
  a:
    name: a
    driver: macvlan
    driver_opts: {a: "1"}
    ipam: {driver: default, options: {a: "1"}, config: [{subnet: 10.0.0.0/24, ip_range: 10.0.0.0/25, gateway: 10.0.0.1}]}
    internal: true
    attachable: true
    enable_ipv6: true
    labels: [a=1]
  b: {external: {name: other}}
volumes:
  a: {name: a, driver: local, driver_opts: {a: "1"}, labels: [a=1]}
  b1: {external: {name: other}}
secrets:
  a: {name: a, file: a.env, labels: [a=1], template_driver: golang}
  b: {environment: TAG}
  c: {driver: vault, driver_opts: {a: "1"}}
  d: {external: {name: other}}
configs:
  a: {name: a, file: a.env, labels: [a=1], template_driver: golang}
  b: {environment: TAG}
  c: {content: a}
  d: {external: {name: other}}
