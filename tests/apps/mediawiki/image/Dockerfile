ARG VERSION
FROM debian:12 AS base-1.39
FROM debian:13 AS base-1.43

FROM base-$VERSION AS release
ARG VERSION
RUN install-packages "mediawiki=1:$VERSION.*" apache2 libapache2-mod-php php-mysql php-apcu
RUN ln -sf /dev/stderr /var/log/apache2/error.log && ln -sf /dev/stdout /var/log/apache2/access.log \
    && sed -i 's#/var/www/html#/var/lib/mediawiki#' /etc/apache2/sites-available/000-default.conf \
    && mv /var/lib/mediawiki/images /var/www/html/ && ln -s /var/www/html/images /var/lib/mediawiki/ \
    && install-packages curl
COPY --chmod=755 install-or-update.sh /usr/local/bin/install-or-update
WORKDIR /var/lib/mediawiki
EXPOSE 80
STOPSIGNAL SIGWINCH
CMD ["sh", "-c", "mkdir -p /run/apache2 && . /etc/apache2/envvars && exec apache2 -DFOREGROUND"]

FROM release AS broken
RUN echo '<?php call_of_a_missing_function();' >/usr/share/mediawiki/rest.php
