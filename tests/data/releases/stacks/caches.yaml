# Two Redis servers keep different files in one volume. Release 0.5.0 refuses this.
name: caches
x-redis: &redis
  image: redis:8
  environment: [ROUND]
  volumes: ["data:/data"]
  deploy: {update_config: {monitor: 1s}}
services:
  queue:
    <<: *redis
    command: [redis-server, --dbfilename, queue.rdb]
  sessions:
    <<: *redis
    command: [redis-server, --dbfilename, sessions.rdb]
volumes:
  data:
