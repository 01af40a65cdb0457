apiVersion: v1
kind: Service
metadata:
  name: s3g
spec:
  selector: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: s3g}
  ports:
    - {name: s3, port: 9878}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: s3g
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: s3g}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: s3g
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: s3g}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: s3g}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "19878", prometheus.io/path: /prom}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 140
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: s3g}
      containers:
        - name: s3g
          image: ozonide:0.6.0
          args: [ozone, s3g]
          envFrom:
            - configMapRef: {name: ozone}
            - secretRef: {name: ozone, optional: true}
          env:
            - {name: OZONE-SITE.XML_ozonide.gateway.drain.delay, value: 10s}
            - {name: OZONE-SITE.XML_ozonide.gateway.drain.timeout, value: 120s}
          ports:
            - {name: s3, containerPort: 9878}
            - {name: http, containerPort: 19878}
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      # For the audit log, which lasts as long as the pod.
      volumes:
        - {name: data, emptyDir: {}}
