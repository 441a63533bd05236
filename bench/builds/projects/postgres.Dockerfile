# Modelled on docker-library/postgres: comments at the margin of long commands, sticky and set-group-id directories.
FROM alpine:3

# The usual number
RUN set -eux; \
	addgroup -g 70 -S postgres; \
	adduser -u 70 -S -D -G postgres -H -h /var/lib/postgresql -s /bin/sh postgres; \
# the home directory, too
	install --verbose --directory --owner postgres --group postgres --mode 1777 /var/lib/postgresql

ENV GOSU_VERSION 1.17
RUN set -eux; \
	\
	apk add --no-cache --virtual \
		ca-certificates \
		gnupg \
	; \
	\
# clean up
	apk del --no-network gnupg; \
	\
	gosu postgres true
RUN set -eux; ln -sf gosu /usr/local/bin/su-exec # kept for old scripts
ENV LANG en_US.utf8
RUN mkdir /docker-entrypoint-initdb.d
ENV PG_MAJOR 16
ENV PG_DEPS \
		llvm15-dev \
		clang15
RUN set -eux; \
	apk add --no-cache $PG_DEPS bison; \
	mkdir -p /usr/src/postgresql; \
	echo '#define DIR "/tmp"' > /usr/src/postgresql/config.h; \
	awk '$1 == "#define" && $2 == "DIR" { $3 = "\"/var/run/postgresql\""; print; next } { print }' /usr/src/postgresql/config.h > /etc/config.h; \
	apk del bison; \
	rm -rf \
		/usr/src/postgresql \
		/usr/local/share/doc \
	;
RUN install --verbose --directory --owner postgres --group postgres --mode 3777 /var/run/postgresql
ENV PGDATA /var/lib/postgresql/data
RUN install --verbose --directory --owner postgres --group postgres --mode 1777 "$PGDATA"
VOLUME /var/lib/postgresql/data
COPY docker/entrypoint.sh docker/10-first.sh /usr/local/bin/
RUN ln -sT 10-first.sh /usr/local/bin/first.sh
ENTRYPOINT ["docker-entrypoint.sh"]
STOPSIGNAL SIGINT
EXPOSE 5432
CMD ["postgres"]
