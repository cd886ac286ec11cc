{{- /* Label on a pod of colo-backup. The name of its target. */}}
{{- $targetLabel := "colo.dev/backup-target" }}
{{- $hasTls := include "colo-operator.hasTls" . }}
{{- range $target, $values := .Values.backup.targets }}
{{- $name := include "colo-operator.backupName" (list $ $target) }}
{{- $proxy := default "" $values.proxy }}
{{- include "colo-operator.checkBackupTarget" (list $ $target) }}
{{- $claim := $values.claim }}
{{- with $values.nfs }}
{{- /* A volume's source cannot change, so another export gets other objects. Namespaces share the names of volumes. */}}
{{- $claim = printf "%s-%s" $name (list $.Release.Namespace . | toJson | sha256sum | trunc 8) }}
---
# Unlike a volume in the pod's spec, this has mount options, and the Pod Security level `restricted` allows it.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $claim }}
  {{- include "colo-operator.metadata" (list $ "backup") | nindent 2 }}
spec:
  # NFS ignores the size.
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteMany]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote $.Release.Namespace }}, name: {{ $claim }}}
  nfs: {server: {{ quote .server }}, path: {{ quote .path }}}
  {{- with .mountOptions }}
  mountOptions: {{ toJson . }}
  {{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ $.Release.Namespace }}
  {{- include "colo-operator.metadata" (list $ "backup") | nindent 2 }}
spec:
  storageClassName: ""
  volumeName: {{ $claim }}
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Gi}}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  {{- include "colo-operator.metadata" (list $ "backup") | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" $ | nindent 6 }}
      app.kubernetes.io/component: backup
      {{ $targetLabel }}: {{ quote $target }}
  # Two pods would run the same uploads, and the second could not attach a ReadWriteOnce claim.
  strategy: {type: Recreate}
  template:
    metadata:
      labels:
        {{- include "colo-operator.labels" $ | nindent 8 }}
        app.kubernetes.io/component: backup
        {{ $targetLabel }}: {{ quote $target }}
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    spec:
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- $defaultId := and (include "colo-operator.clusterNeeds" (list $ "fixedIds")) 65532 }}
        {{- with default $defaultId $values.runAsUser }}
        runAsUser: {{ int . }}
        {{- end }}
        {{- with default $defaultId $values.runAsGroup }}
        runAsGroup: {{ int . }}
        fsGroup: {{ int . }}
        {{- end }}
        {{- if $claim }}
        # By default, the kubelet would change the group of every file of the backups at each start.
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: backup
          image: {{ include "colo-operator.image" (list $ "agent") }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [dotnet, /app/colo-backup.dll]
          args:
            {{- if $claim }}
            - --directory={{ printf "/backups/%s" (default "" $values.prefix) | clean }}
            - --directory-marked=true
            {{- if $values.readOnly }}
            - --sweep=false
            {{- end }}
            {{- else }}
            - --s3-bucket={{ $values.bucket }}
            {{- with $values.prefix }}
            - --s3-prefix={{ . }}
            {{- end }}
            {{- with $values.endpoint }}
            - {{ printf "--s3-endpoint=%s" . | quote }}
            {{- end }}
            {{- with $values.region }}
            - --s3-region={{ . }}
            {{- end }}
            {{- if hasKey $values "pathStyle" }}
            - --s3-path-style={{ $values.pathStyle }}
            {{- end }}
            {{- if $values.caConfigMap }}
            - --s3-ca-file=/etc/colo/s3-ca/ca.crt
            {{- end }}
            {{- if $values.ambientCredentials }}
            - --s3-ambient-credentials=true
            {{- else }}
            - --s3-access-key-file=/etc/colo/target/accessKeyId
            - --s3-secret-key-file=/etc/colo/target/secretAccessKey
            {{- end }}
            {{- if $values.sessionToken }}
            - --s3-session-token-file=/etc/colo/target/sessionToken
            {{- end }}
            {{- with $values.stsEndpoint }}
            - {{ printf "--s3-sts-endpoint=%s" . | quote }}
            {{- end }}
            {{- with $proxy }}
            - {{ printf "--s3-proxy=%s" . | quote }}
            {{- end }}
            {{- if contains "@" $proxy }}
            - --s3-proxy-password-file=/etc/colo/target/proxyPassword
            {{- end }}
            {{- end }}
            - --password-file=/etc/colo/target/password
            - --grpc-listen=0.0.0.0:9550
            - --nbd-listen=0.0.0.0:9551
            - --metrics-listen=0.0.0.0:9553
            - --log-format={{ $.Values.operator.logFormat }}
            {{- if $hasTls }}
            - --tls-directory=/etc/colo/tls
            {{- end }}
            {{- if include "colo-operator.nodeNamesRequired" $ }}
            - --tls-node-names-required=true
            {{- end }}
            {{- range $values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            - {name: HOME, value: /tmp}
          ports:
            - {name: grpc, containerPort: 9550, protocol: TCP}
            - {name: nbd, containerPort: 9551, protocol: TCP}
            - {name: metrics, containerPort: 9553, protocol: TCP}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            {{- dig "resources" (dict "requests" (dict "cpu" "100m" "memory" "512Mi")) $values | toYaml | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: target, mountPath: /etc/colo/target, readOnly: true}
            {{- if $claim }}
            - {name: backups, mountPath: /backups{{ if $values.readOnly }}, readOnly: true{{ end }}}
            {{- end }}
            {{- if $values.caConfigMap }}
            - {name: s3-ca, mountPath: /etc/colo/s3-ca, readOnly: true}
            {{- end }}
            {{- if $hasTls }}
            - {name: tls, mountPath: /etc/colo/tls, readOnly: true}
            {{- end }}
      # With `items`, the pod waits for a missing key, and its Events name that key.
      volumes:
        - name: tmp
          emptyDir: {}
        - name: target
          secret:
            secretName: {{ quote $values.secret }}
            defaultMode: 288    # 0440: readable by the pod's group
            items:
              - {key: password, path: password}
              {{- if and $values.bucket (not $values.ambientCredentials) }}
              - {key: accessKeyId, path: accessKeyId}
              - {key: secretAccessKey, path: secretAccessKey}
              {{- end }}
              {{- if $values.sessionToken }}
              - {key: sessionToken, path: sessionToken}
              {{- end }}
              {{- if contains "@" $proxy }}
              - {key: proxyPassword, path: proxyPassword}
              {{- end }}
        {{- with $claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote . }}{{ if $values.readOnly }}, readOnly: true{{ end }}}
        {{- end }}
        {{- with $values.caConfigMap }}
        - name: s3-ca
          configMap:
            name: {{ quote . }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- if $hasTls }}
        - name: tls
          secret:
            secretName: {{ include "colo-operator.backupTlsSecret" $ | quote }}
            defaultMode: 288
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
        {{- end }}
      {{- with dig "nodeSelector" $.Values.operator.nodeSelector $values }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with dig "tolerations" $.Values.operator.tolerations $values }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
# The operator finds the pod in the EndpointSlices of this Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  {{- include "colo-operator.metadata" (list $ "backup") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "colo-operator.selectorLabels" $ | nindent 4 }}
    app.kubernetes.io/component: backup
    {{ $targetLabel }}: {{ quote $target }}
  ports:
    - {name: grpc, port: 9550, targetPort: grpc, protocol: TCP}
{{- end }}
{{- if and .Values.networkPolicy.enabled (include "colo-operator.backupTargets" .) }}
---
# Egress is not restricted, because no selector matches the agents' node addresses or the bucket.
# The node, not the pod, talks to an NFS server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-backup
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "backup") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: backup
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: grpc, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              {{- include "colo-operator.selectorLabels" . | nindent 14 }}
              app.kubernetes.io/component: operator
    # No selector matches the agents, which use the host network. colo-backup checks their certificates instead.
    - ports:
        - {port: nbd, protocol: TCP}
    - ports:
        - {port: metrics, protocol: TCP}
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
