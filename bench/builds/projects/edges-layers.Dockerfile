# Layers that are easy to get wrong: replaced files, whiteouts, hard links, odd files.
FROM debian:12
RUN mkdir -p /a/b/c /d/e /f/g && for n in a/1 a/b/2 a/b/c/3 d/4 d/e/5 f/6 f/g/7; do echo $n > /$n; done
RUN rm -rf /a/b && mkdir /a/b && echo new > /a/b/new
RUN rm -rf /a && mkdir -p /a/b/c && echo newer > /a/b/c/newer
RUN rm -rf /d/e && echo file > /d/e && rm /d/4 && mkdir /d/4 && echo in > /d/4/in
RUN mv /f /moved && mv /moved/g /moved/h && ln -s /moved /f
RUN ln /moved/6 /moved/hard && ln /moved/6 /hard && ln /bin/busybox /busybox
RUN echo more >> /moved/hard
RUN mkfifo -m 620 /pipe && mknod -m 600 /null c 1 3 && mknod /loop b 7 0
RUN chmod 4711 /busybox && chown 33:33 /a/b && chmod 2770 /a/b && chmod 1777 /a
RUN touch -d '1999-12-31 23:59:00' /moved/6 && touch -d '2040-01-01 00:00:00' /later
RUN truncate -s 10000000 /sparse && echo end >> /sparse
RUN mkdir "/blank s" '/quote"' "$(printf '/new\nline')" /ümlaut && echo x > "/blank s/ " && rm -rf /bin/false
RUN true
RUN rm -f /never/was && mkdir /gone && rmdir /gone
RUN mkdir /mounted
RUN --mount=type=cache,target=/mounted/cache --mount=type=tmpfs,target=/new/tmp echo x > /mounted/cache/x
RUN --mount=target=/mounted/context ls /mounted/context && echo beside > /mounted/beside
WORKDIR /mounted
WORKDIR /owned/deep
USER www
WORKDIR mine/too
RUN echo mine > file
VOLUME /owned/deep/mine
RUN echo again > again
