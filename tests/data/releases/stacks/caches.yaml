# Two Redis servers keep different files in one volume. Release 0.5.0 refuses this.
name: caches
x-redis: &redis
  image: redis:8
  environment: [ROUND]
  volumes: ["data:/data"]
  # Each server is process 1, so both would save through temp-1.rdb if they stopped at once.
  stop_signal: SIGKILL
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
