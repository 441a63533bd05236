ARG VERSION
FROM debian:12 AS base-5.0
FROM debian:13 AS base-6.0

FROM base-$VERSION AS release
ARG VERSION
RUN echo 'redmine redmine/current-instances string' | debconf-set-selections \
    && install-packages "redmine=$VERSION.*" redmine-mysql dbconfig-no-thanks puma
WORKDIR /usr/share/redmine
ENV RAILS_ENV=production RAILS_LOG_TO_STDOUT=1 HOME=/tmp
COPY database.yml instances/default/config/
RUN mkdir -p /usr/src/redmine/files instances/default/log instances/default/public instances/default/tmp tmp \
    && ln -sT /usr/src/redmine/files instances/default/files \
    && chown -R www-data: /usr/src/redmine /var/lib/redmine tmp \
    && sed -i "/gem ['\"]puma/d" Gemfile && echo "gem 'puma'" >>Gemfile && bundle install --local --quiet
COPY --chmod=755 entrypoint.sh /
USER www-data
RUN ! grep -q propshaft Gemfile || SECRET_KEY_BASE=unused bundle exec rake assets:precompile
VOLUME /usr/src/redmine/files
EXPOSE 3000
ENTRYPOINT ["/entrypoint.sh"]
CMD ["bin/rails", "server", "-b", "0.0.0.0"]

FROM release AS broken
USER root
RUN echo 'class Broken < ActiveRecord::Migration[7.2]; def up = execute("not SQL"); end' >db/migrate/20260101000000_broken.rb
USER www-data
