# As the image's manual advises, the settings are in a file that CMD names.
FROM redis:8
RUN mkdir -p /usr/local/etc/redis && echo 'appendonly yes' >/usr/local/etc/redis/redis.conf
CMD ["redis-server", "/usr/local/etc/redis/redis.conf"]
