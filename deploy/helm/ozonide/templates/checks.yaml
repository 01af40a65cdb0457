{{- /* What the schema cannot express. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) }}
{{- fail "the name of the release is a part of host names: it must begin with a letter, and have no dot and at most 40 characters" }}
{{- end }}
{{- if and (eq .Values.size "single") (or .Values.hdfs.replicas .Values.nbd.enabled .Values.backup.schedule .Values.serviceMonitor.enabled) }}
{{- fail "hdfs, nbd, backup and serviceMonitor need size=ha" }}
{{- end }}
{{- if and .Values.hdfs.replicas .Values.security.enabled }}
{{- fail "hdfs.replicas needs security.enabled=false: HDFS clients cannot log in with key files" }}
{{- end }}
{{- if and (eq .Values.size "ha") (not .Values.security.enabled) (not .Values.security.trustedNetworks) }}
{{- fail "security.enabled=false needs security.trustedNetworks: the network of the pods, which may then read and change all data" }}
{{- end }}
{{- if and .Values.nbd.enabled (not .Values.nbd.tlsSecret) }}
{{- fail "nbd.enabled needs nbd.tlsSecret: NBD clients log in with certificates" }}
{{- end }}
{{- if and .Values.s3.ingress.host (eq .Values.s3.ingress.host .Values.console.ingress.host) }}
{{- fail "console.ingress.host must differ from s3.ingress.host: a public HTML object could read a visitor's login" }}
{{- end }}
{{- $hasKeys := or .Values.security.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "ozonide.keysSecret" .)) }}
{{- range $size, $component := dict "ha" "datanode" "single" "single" }}
{{- $claim := printf "data-%s-%s-0" $.Release.Name $component }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- if ne $size $.Values.size }}
{{- fail (printf "size must stay %s, since the claim %s has data. Install another release, and copy the buckets" $size $claim) }}
{{- else if not $hasKeys }}
{{- fail (printf "the claim %s has data, but the Secret %s-keys is missing. Create a Secret from your copy of the keys, and name it in security.existingSecret" $claim $.Release.Name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-%s" .Release.Name (eq .Values.size "ha" | ternary "datanode" "single")) }}
{{- $surplus := printf "data-%s-datanode-%d" .Release.Name (int .Values.datanode.replicas) }}
{{- $left := (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $surplus).metadata }}
{{- if and (not $set) $left (not (hasKey (default dict $left) "deletionTimestamp")) }}
{{- fail (printf "datanode.replicas leaves out the claim %s, which may have data. Raise it, or delete the claim if its datanode was decommissioned" $surplus) }}
{{- end }}
{{- with dig "spec" "template" nil $set }}
{{- if ne (contains "<name>ozonide.security.key.file<" (get .metadata.annotations "ozone-site.xml")) (not (empty (include "ozonide.isSecure" $))) }}
{{- fail "security.enabled cannot change in a rollout. Uninstall the release, which keeps its data, and install it again" }}
{{- end }}
{{- range .spec.volumes }}
{{- if and (eq .name "keys") (ne .secret.secretName (include "ozonide.keysSecret" $)) }}
{{- include "ozonide.checkKeys" (list $ .secret.secretName) }}
{{- end }}
{{- end }}
{{- end }}
