apiVersion: v1
kind: ConfigMap
metadata:
  name: ozone
data:
  CORE-SITE.XML_fs.defaultFS: ofs://omservice/
  OZONE-SITE.XML_ozone.om.service.ids: omservice
  OZONE-SITE.XML_ozone.om.nodes.omservice: om-0,om-1,om-2
  OZONE-SITE.XML_ozone.om.address.omservice.om-0: om-0.om
  OZONE-SITE.XML_ozone.om.address.omservice.om-1: om-1.om
  OZONE-SITE.XML_ozone.om.address.omservice.om-2: om-2.om
  OZONE-SITE.XML_ozone.scm.service.ids: scmservice
  OZONE-SITE.XML_ozone.scm.nodes.scmservice: scm-0,scm-1,scm-2
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm-0: scm-0.scm
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm-1: scm-1.scm
  OZONE-SITE.XML_ozone.scm.address.scmservice.scm-2: scm-2.scm
  OZONE-SITE.XML_ozone.scm.primordial.node.id: scm-0
  OZONE-SITE.XML_ozone.metadata.dirs: /data/metadata
  OZONE-SITE.XML_hdds.datanode.dir: /data/hdds
  OZONE-SITE.XML_hdds.datanode.use.datanode.hostname: "true"
  OZONE_LOG_DIR: /data/log
  # Required: the network of the pods, such as 10.244.0.0/16. The NetworkPolicy narrows it to this cluster's pods.
  OZONE-SITE.XML_ozonide.trusted.networks: ""
  # The Secret `ozone` may name another. Without OZONIDE_SECRET_KEY there, the first gateway prints the secret.
  OZONIDE_ACCESS_KEY: admin
  OZONE-SITE.XML_hdds.datanode.volume.min.free.space: 1GB
  # Each daemon reads only its own. The primordial SCM creates the cluster, and the others join it.
  ENSURE_SCM_INITIALIZED: /data/metadata/scm/current/VERSION
  ENSURE_SCM_BOOTSTRAPPED: /data/metadata/scm/current/VERSION
  ENSURE_OM_INITIALIZED: /data/metadata/om/current/VERSION
