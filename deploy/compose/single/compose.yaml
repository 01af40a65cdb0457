# All daemons in one container, with one replica. S3 is at http://127.0.0.1:9878, and the console at http://127.0.0.1:9888.
# Without OZONIDE_SECRET_KEY, the first start prints the administrator's secret: see `docker compose logs`.
name: ozonide

services:
  ozone:
    image: ${OZONIDE_IMAGE:-ozonide:0.6.0}
    pull_policy: ${OZONIDE_PULL_POLICY:-never}
    hostname: ozone
    command: [ozone, local, run, --data-dir, /data/local, --datanodes, "1"]
    environment:
      OZONE-SITE.XML_ozone.s3g.http-bind-host: 0.0.0.0
      OZONE-SITE.XML_ozone.recon.http-bind-host: 0.0.0.0
      OZONIDE_ACCESS_KEY: ${OZONIDE_ACCESS_KEY:-}
      OZONIDE_SECRET_KEY: ${OZONIDE_SECRET_KEY:-}
      # It applies only to a new cluster.
      OZONIDE_SINGLE_ACCOUNT: ${OZONIDE_SINGLE_ACCOUNT:-true}
      OZONIDE_BUCKETS: ${OZONIDE_BUCKETS:-}
      OZONE_LOG_DIR: /data/log
      # For `docker compose exec ozone ozone ...`.
      OZONE_CONF_DIR: /data/local/conf
    ports: ["127.0.0.1:9878:9878", "127.0.0.1:9888:9888"]
    volumes: ["data:/data"]
    restart: unless-stopped
    healthcheck:
      test: [CMD, curl, -fsS, "http://127.0.0.1:9876/health/ready"]
      interval: 5s
      start_period: 2m

volumes:
  data:
