{{/* The chart's own keys of ozone-site.xml. The value `settings` overrides them. */}}
{{- define "ozonide.settings" -}}
hdds.datanode.volume.min.free.space: 1GB
{{- with .Values.security.trustedNetworks }}
ozonide.trusted.networks: {{ join "," . | quote }}
{{- end }}
ozonide.http.allowed.hosts: {{ list (include "ozonide.host" (list . "console")) .Values.console.ingress.host | compact | join "," }}
{{- with .Values.s3.ingress }}
ozonide.recon.s3.public.url: {{ if .host }}http{{ if .tlsSecret }}s{{ end }}://{{ .host }}{{ else }}http://127.0.0.1:9878{{ end }}
{{- end }}
{{- if eq .Values.size "ha" }}
fs.defaultFS: ofs://omservice/
{{- range $kind := list "om" "scm" }}
{{- $set := printf "%s-%s" $.Release.Name $kind }}
ozone.{{ $kind }}.service.ids: {{ $kind }}service
ozone.{{ $kind }}.nodes.{{ $kind }}service: {{ $set }}-0,{{ $set }}-1,{{ $set }}-2
{{- range until 3 }}
ozone.{{ $kind }}.address.{{ $kind }}service.{{ $set }}-{{ . }}: {{ $set }}-{{ . }}.{{ include "ozonide.host" (list $ $kind) }}
{{- end }}
{{- end }}
ozone.scm.primordial.node.id: {{ .Release.Name }}-scm-0
ozone.metadata.dirs: /data/metadata
hdds.datanode.dir: /data/hdds
hdds.datanode.use.datanode.hostname: true
ozonide.om.archive.enabled: true
{{- if .Values.hdfs.replicas }}
ozone.fs.hsync.enabled: true
ozone.hbase.enhancements.allowed: true
{{- end }}
{{- end }}
{{- if include "ozonide.isSecure" . }}
ozone.security.enabled: true
hdds.grpc.tls.enabled: true
hdds.block.token.enabled: true
hdds.container.token.enabled: true
ozone.acl.enabled: true
ozone.acl.authorizer.class: org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer
ozone.administrators: om,scm,s3g,{{ .Values.admin.accessKey }}
ozone.readonly.administrators: recon
ozonide.security.key.file: /etc/hadoop/cluster.keys
{{- range list "recon" "nbd" }}
hadoop.proxyuser.{{ . }}.users: "*"
hadoop.proxyuser.{{ . }}.hosts: "*"
{{- end }}
{{- end }}
{{- end }}

{{/* Those that only one component has. */}}
{{- define "ozonide.ownSettings" -}}
{{- $ := first . }}
{{- $name := last . }}
{{- if has $name (list "scm" "om") }}
ozone.{{ $name }}.node.id: ${env.POD}
{{- end }}
{{- if and (include "ozonide.isSecure" $) (has $name (list "scm" "om" "backup" "shrink")) }}
# For the commands that run in this pod. A daemon logs in under its own name.
ozonide.login.principal: {{ $.Values.admin.accessKey | quote }}
{{- end }}
{{- if has $name (list "s3" "single") }}
ozonide.s3.encryption.keys.file: /etc/hadoop/encryption.keys
{{- if $.Values.tls.secret }}
ozone.http.policy: HTTP_AND_HTTPS
{{- end }}
{{- end }}
{{- if eq $name "single" }}
{{- range list "s3g.http" "s3g.https" "recon.http" }}
ozone.{{ . }}-bind-host: 0.0.0.0
{{- end }}
{{- else if eq $name "s3" }}
ozonide.gateway.drain.delay: {{ $.Values.s3.drain.delaySeconds }}s
ozonide.gateway.drain.timeout: {{ $.Values.s3.drain.timeoutSeconds }}s
{{- else if eq $name "datanode" }}
ozonide.datanode.rack: "@RACK@"
{{- else if eq $name "console" }}
ozone.s3g.http-address: {{ include "ozonide.host" (list $ "s3") }}:9878
{{- else if eq $name "nbd" }}
ozonide.nbd.address: 0.0.0.0:10809
ozonide.nbd.tls.dir: /tls
# A journal would not outlive the pod.
ozonide.nbd.journal.dir: none
{{- end }}
{{- if and $.Values.serviceMonitor.enabled (hasKey (include "ozonide.daemons" $ | fromYaml) $name) }}
hdds.prometheus.endpoint.token: ${env.METRICS_TOKEN}
{{- end }}
{{- end }}

{{/* All settings of a component, as strings. Helm would print a large integer as a float. */}}
{{- define "ozonide.allSettings" -}}
{{- $ := first . }}
{{- $all := dict }}
{{- range list (include "ozonide.settings" $ | fromYaml) (include "ozonide.ownSettings" . | fromYaml) $.Values.settings }}
{{- range $key, $value := . }}
{{- $_ := set $all $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/*
The ozone-site.xml of a component. It is one value of the pod's template, so a pod keeps its settings until it is replaced. Helm would
also leave the separate keys of a failed upgrade in place.
*/}}
{{- define "ozonide.site" -}}
<configuration>
{{- range $key, $value := include "ozonide.allSettings" . | fromJson }}
  <property><name>{{ $key }}</name><value>{{ html $value }}</value></property>
{{- end }}
</configuration>
{{- end }}

{{/*
The file for OZONIDE_APPLY, in which `prepare` fills in the issuer. Applying it removes nothing that it omits. So all service accounts
share one role that is always stated whole, and a grant ends when it leaves the values.
*/}}
{{- define "ozonide.apply" -}}
{{- $accounts := .Values.serviceAccounts }}
{{- $subjects := list }}
{{- $statements := list }}
{{- $reads := list "s3:GetObject*" "s3:ListBucket*" "s3:GetBucketLocation" }}
{{- $writes := concat $reads (list "s3:PutObject" "s3:DeleteObject" "s3:*ObjectTagging" "s3:AbortMultipartUpload" "s3:ListMultipartUploadParts") }}
{{- range $grant := $accounts.grants }}
{{- $subject := printf "system:serviceaccount:%s:%s" .namespace .name }}
{{- $subjects = append $subjects $subject }}
{{- range $kind, $actions := dict "read" $reads "write" $writes }}
{{- $resources := list }}
{{- range index $grant $kind }}
{{- $resources = concat $resources (list (print "arn:aws:s3:::" .) (print "arn:aws:s3:::" . "/*")) }}
{{- end }}
{{- with $resources }}
{{- $condition := dict "StringEquals" (dict "@PROVIDER@:sub" $subject) }}
{{- $statements = append $statements (dict "Effect" "Allow" "Action" $actions "Resource" . "Condition" $condition) }}
{{- end }}
{{- end }}
{{- end }}
{{- $role := dict "trust" (dict "Statement" (dict "Effect" "Deny" "Principal" "*" "Action" "sts:*")) "policies" (dict "grants" "none") }}
{{- $own := dict "roles" (dict "kubernetes" $role) }}
{{- if $statements }}
{{- $trust := dict "Effect" "Allow" "Principal" (dict "Federated" "arn:aws:iam:::oidc-provider/@PROVIDER@") "Action" "sts:AssumeRoleWithWebIdentity" }}
{{- $_ := set $trust "Condition" (dict "StringEquals" (dict "@PROVIDER@:sub" (uniq $subjects))) }}
{{- $_ = set $role "trust" (dict "Statement" $trust) }}
{{- $_ = set $role "policies" (dict "grants" (dict "Statement" $statements)) }}
{{- $provider := dict "audiences" (list $accounts.audience) "jwks" (ternary (dict "file" "jwks.json") "none" (empty $accounts.issuer)) }}
{{- $_ = set $own "providers" (dict "@ISSUER@" $provider) }}
{{- end }}
{{- merge (deepCopy .Values.apply) $own | toPrettyJson }}
{{- end }}
