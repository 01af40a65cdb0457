# `tools/package image` puts this file and the portable binary into target/package/image, which is the build context.
FROM debian:bookworm-slim

# curl is for health checks. The user id and the directories are those of Ozone's image, so its volumes and Compose files fit.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates curl \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1000 --user-group --home-dir /data --no-create-home hadoop \
 && install -d -o hadoop -g hadoop /data /etc/hadoop /var/log/hadoop

COPY ozone /usr/local/bin/ozone
COPY LICENSE THIRD-PARTY-LICENSES /usr/share/doc/ozonide/

LABEL org.opencontainers.image.title=Ozonide org.opencontainers.image.licenses=Apache-2.0
ENV OZONE_CONF_DIR=/etc/hadoop OZONE_LOG_DIR=/var/log/hadoop
USER 1000:1000
WORKDIR /data
VOLUME /data
EXPOSE 9878 9888

# No shell and no entry script: the daemon is process 1, and reads its environment itself.
CMD ["ozone", "-D", "ozone.s3g.http-bind-host=0.0.0.0", "-D", "ozone.recon.http-bind-host=0.0.0.0", "local", "run", "--data-dir", "/data/local", "--datanodes", "1"]
