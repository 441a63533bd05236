# Modelled on nextcloud/docker: files written by groups of echo, a volume of the base image, wildcards at the root.
FROM php:8
RUN set -ex; \
    \
    apt-get update; \
    apt-get install -y \
        bzip2 \
        rsync \
    ; \
    rm -rf /var/lib/apt-get/lists/*; \
    \
    mkdir -p /var/spool/cron/crontabs "${PHP_INI_DIR}/conf.d"; \
    echo '*/5 * * * * php -f /var/www/html/cron.php' > /var/spool/cron/crontabs/www-data
ENV PHP_MEMORY_LIMIT 512M
RUN { \
        echo 'opcache.enable=1'; \
        echo 'opcache.jit=1255'; \
    } > "${PHP_INI_DIR}/conf.d/opcache-recommended.ini"; \
    \
    { \
        echo 'memory_limit=${PHP_MEMORY_LIMIT}'; \
    } > "${PHP_INI_DIR}/conf.d/app.ini"; \
    \
    mkdir -p /var/www/data /hooks.d/pre-installation \
             /hooks.d/post-installation; \
    chown -R www:root /var/www; \
    chmod -R g=u /var/www
VOLUME /var/www/html
RUN echo late > /var/www/html/late
ENV APP_VERSION 27.0.2
RUN set -ex; \
    fetchDeps=" \
        gnupg \
    "; \
    apt-get install -y $fetchDeps; \
    mkdir -p /usr/src/app/data /usr/src/app/config; \
    apt-get purge -y $fetchDeps
COPY docker/*.sh kept.log /
COPY conf/* /usr/src/app/config/
ADD release.tar.gz /usr/src/
ENTRYPOINT ["/entrypoint.sh"]
CMD ["apache2-foreground"]
