# Three SCMs, three Ozone Managers, four datanodes, an S3 gateway and the console. With the fourth datanode, data keeps three replicas after the loss of one.
# S3 is at http://127.0.0.1:9878, and the console at http://127.0.0.1:9888. Without OZONIDE_SECRET_KEY, the first start prints the
# administrator's secret: see `docker compose logs s3g`. The services start in any order.
name: ozonide-ha

x-settings: &settings
  CORE-SITE.XML_fs.defaultFS: ofs://omservice/
  OZONE-SITE.XML_ozone.om.service.ids: omservice
  OZONE-SITE.XML_ozone.om.nodes.omservice: om1,om2,om3
  OZONE-SITE.XML_ozone.om.address.omservice.om1: om1
  OZONE-SITE.XML_ozone.om.address.omservice.om2: om2
  OZONE-SITE.XML_ozone.om.address.omservice.om3: om3
  OZONE-SITE.XML_ozone.scm.service.ids: scmservice
  OZONE-SITE.XML_ozone.scm.nodes.scmservice: scm1,scm2,scm3
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm1: scm1
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm2: scm2
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm3: scm3
  OZONE-SITE.XML_ozone.scm.primordial.node.id: scm1
  OZONE-SITE.XML_ozone.metadata.dirs: /data/metadata
  OZONE-SITE.XML_hdds.datanode.dir: /data/hdds
  OZONE-SITE.XML_hdds.datanode.use.datanode.hostname: "true"
  OZONE_LOG_DIR: /data/log
  OZONIDE_ACCESS_KEY: ${OZONIDE_ACCESS_KEY:-admin}
  # The containers of this file, without the address from which published ports are reached.
  OZONE-SITE.XML_ozonide.trusted.networks: ${OZONIDE_NETWORK:-172.30.98}.128/25
  OZONE-SITE.XML_hdds.datanode.volume.min.free.space: 1GB
  # Each daemon reads only its own. The primordial SCM creates the cluster, and the others join it.
  ENSURE_SCM_INITIALIZED: /data/metadata/scm/current/VERSION
  ENSURE_SCM_BOOTSTRAPPED: /data/metadata/scm/current/VERSION
  ENSURE_OM_INITIALIZED: /data/metadata/om/current/VERSION

x-daemon: &daemon
  image: ${OZONIDE_IMAGE:-ozonide:0.6.0}
  pull_policy: ${OZONIDE_PULL_POLICY:-never}
  environment: *settings
  restart: unless-stopped

x-healthcheck: &healthcheck
  interval: 5s
  start_period: 3m

services:
  scm1: &scm
    <<: *daemon
    hostname: scm1
    volumes: ["scm1:/data"]
    command: [ozone, scm]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, -fsS, "http://127.0.0.1:9876/health/ready"]
  scm2:
    <<: *scm
    hostname: scm2
    volumes: ["scm2:/data"]
  scm3:
    <<: *scm
    hostname: scm3
    volumes: ["scm3:/data"]

  om1: &om
    <<: *daemon
    hostname: om1
    volumes: ["om1:/data"]
    command: [ozone, om]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, -fsS, "http://127.0.0.1:9874/health/ready"]
  om2:
    <<: *om
    hostname: om2
    volumes: ["om2:/data"]
  om3:
    <<: *om
    hostname: om3
    volumes: ["om3:/data"]

  datanode1: &datanode
    <<: *daemon
    hostname: datanode1
    volumes: ["datanode1:/data"]
    command: [ozone, datanode]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, -fsS, "http://127.0.0.1:9882/health/ready"]
  datanode2:
    <<: *datanode
    hostname: datanode2
    volumes: ["datanode2:/data"]
  datanode3:
    <<: *datanode
    hostname: datanode3
    volumes: ["datanode3:/data"]
  datanode4:
    <<: *datanode
    hostname: datanode4
    volumes: ["datanode4:/data"]

  s3g:
    <<: *daemon
    hostname: s3g
    volumes: ["s3g:/data"]
    ports: ["127.0.0.1:9878:9878"]
    command: [ozone, s3g]
    environment:
      <<: *settings
      OZONIDE_SECRET_KEY: ${OZONIDE_SECRET_KEY:-}
      # It applies only to a new cluster.
      OZONIDE_SINGLE_ACCOUNT: ${OZONIDE_SINGLE_ACCOUNT:-true}
      OZONIDE_BUCKETS: ${OZONIDE_BUCKETS:-}
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, -fsS, "http://127.0.0.1:19878/health/ready"]

  console:
    <<: *daemon
    hostname: console
    volumes: ["console:/data"]
    ports: ["127.0.0.1:9888:9888"]
    command: [ozone, recon]
    environment:
      <<: *settings
      OZONE-SITE.XML_ozone.s3g.http-address: s3g:9878
      OZONE-SITE.XML_ozonide.recon.s3.public.url: http://127.0.0.1:9878
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, -fsS, "http://127.0.0.1:9888/health/ready"]

networks:
  default:
    ipam:
      config:
        - subnet: ${OZONIDE_NETWORK:-172.30.98}.0/24
          gateway: ${OZONIDE_NETWORK:-172.30.98}.1
          ip_range: ${OZONIDE_NETWORK:-172.30.98}.128/25

volumes:
  scm1:
  scm2:
  scm3:
  om1:
  om2:
  om3:
  datanode1:
  datanode2:
  datanode3:
  datanode4:
  s3g:
  console:
