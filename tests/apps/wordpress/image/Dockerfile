ARG VERSION
FROM debian:12 AS base-6.1
FROM debian:13 AS base-6.8

FROM base-$VERSION AS release
ARG VERSION
RUN install-packages "wordpress=$VERSION*" apache2 libapache2-mod-php php-mysql
RUN ln -sf /dev/stderr /var/log/apache2/error.log && ln -sf /dev/stdout /var/log/apache2/access.log \
    && sed -i 's#/var/www/html#/usr/share/wordpress\n\tAlias /wp-content /var/lib/wordpress/wp-content#' /etc/apache2/sites-available/000-default.conf \
    && printf '%s\n' '<Directory /var/lib/wordpress/wp-content>' 'Require all granted' '</Directory>' >>/etc/apache2/apache2.conf \
    && install -d -o www-data /var/www/html/wp-content/uploads && rm -rf /var/lib/wordpress/wp-content/uploads \
    && ln -s /var/www/html/wp-content/uploads /var/lib/wordpress/wp-content/ \
    && install-packages curl
COPY config-default.php /etc/wordpress/
COPY --chmod=755 update-db /usr/local/bin/
WORKDIR /usr/share/wordpress
EXPOSE 80
STOPSIGNAL SIGWINCH
CMD ["sh", "-c", "mkdir -p /run/apache2 && . /etc/apache2/envvars && exec apache2 -DFOREGROUND"]

FROM release AS broken
RUN echo '<?php call_of_a_missing_function();' >index.php
