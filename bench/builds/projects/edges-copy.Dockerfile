# Copies that are easy to get wrong: links as sources and targets, modes, names with spaces, archives.
FROM debian:12
RUN mkdir -p /real/deep /opt/old /there && ln -s /real /linked && ln -s deep /real/inner && \
    ln -s ../real/deep /opt/up && echo old > /opt/old/kept && chmod 700 /opt/old && chown 33 /opt/old && \
    echo file > /there/file && ln -s file /there/link && touch -d '2001-01-01 00:00:00' /opt/old/kept /opt/old
COPY public/latest /from-link
COPY public/latest /from-link-slash/
COPY src/link.c current.ini /links/
COPY src /src
COPY public /linked/public
COPY conf /linked/inner
COPY conf /opt/up/conf/
COPY LICENSE /real/deep
COPY LICENSE /there/link
COPY private empty /folders/
COPY private /private
COPY conf/ /opt/old
COPY ["with space/a file.txt", "/with space/"]
COPY "with?space/a*" /pattern/
COPY docker/[12]0-*.sh LICENS[E] /numbers/
COPY --chmod=640 conf docker/entrypoint.sh /modes/
COPY --chown=www:www conf /owned/by/www
COPY --chown=12:34 LICENSE /owned/number
COPY --chown=www LICENSE /owned/by/www/LICENSE
ADD release.tar.gz /unpacked
ADD release.tar.gz LICENSE /unpacked/again/
ADD conf /added/conf
COPY release.tar.gz /packed/
COPY . /all
WORKDIR /work/here
COPY conf .
COPY conf ./x
COPY LICENSE ../LICENSE
COPY LICENSE x/.
