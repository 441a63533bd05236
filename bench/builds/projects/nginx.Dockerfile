# Modelled on nginxinc/docker-nginx: logs linked to the container's output, files copied into a directory named without a slash.
FROM debian:12
LABEL maintainer="Maintainers <maintainers@example.org>"
ENV NGINX_VERSION   1.21.2
ENV PKG_RELEASE     1~trixie
RUN set -x \
# the user first
    && addgroup --system --gid 101 nginx \
    && adduser --system --ingroup nginx --no-create-home --home /nonexistent --uid 101 nginx \
    && apt-get update \
    && nginxPackages=" \
        nginx=${NGINX_VERSION}-${PKG_RELEASE} \
    " \
    && case "amd64" in \
        amd64|arm64) \
# built elsewhere
            mkdir -p /etc/sources && echo "deb" >> /etc/sources/nginx.list \
            ;; \
        *) \
            exit 1 \
            ;; \
    esac \
    \
    && apt-get install -y \
                        $nginxPackages \
                        gettext-base \
    && rm -rf /var/lib/apt-get/lists/* /etc/sources/nginx.list \
    && mkdir -p /var/log/nginx \
    && ln -sf /dev/stdout /var/log/nginx/access.log \
    && ln -sf /dev/stderr /var/log/nginx/error.log \
    && mkdir /docker-entrypoint.d
COPY docker/entrypoint.sh /
COPY docker/10-first.sh /docker-entrypoint.d
COPY docker/20-second.sh /docker-entrypoint.d
ENTRYPOINT ["/entrypoint.sh"]
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
