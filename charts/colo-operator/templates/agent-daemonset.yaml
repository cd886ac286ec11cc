{{- $securityContext := dict "runAsUser" 0 "runAsGroup" 0 "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL") "add" (list "KILL" "SETGID" "SETUID")) -}}
{{- if .Values.replicationNetwork -}}
{{- if has (int .Values.agent.ports.link) (list (int .Values.agent.ports.grpc) (int .Values.agent.ports.replication) (int .Values.agent.ports.guest) (int .Values.agent.ports.metrics)) -}}
{{- fail "agent.ports.link must differ from the agents' other ports" -}}
{{- end -}}
{{- /* The agent adds routes. */ -}}
{{- $_ := set $securityContext.capabilities "add" (list "KILL" "NET_ADMIN" "SETGID" "SETUID") -}}
{{- end -}}
{{- if .Values.csi.enabled -}}
{{- /* Only a privileged container may open /dev/fuse and the loop devices. */ -}}
{{- $securityContext = dict "runAsUser" 0 "runAsGroup" 0 "privileged" true "readOnlyRootFilesystem" true -}}
{{- end -}}
{{- $state := clean .Values.agent.stateDirectory -}}
{{- $poolMounts := list -}}
{{- $mounted := dict -}}
{{- range .Values.agent.pools -}}
{{- $path := clean (default .path .mount) -}}
{{- if not (hasPrefix (printf "%s/" $path) (printf "%s/" .path)) -}}
{{- fail (printf "agent.pools: the mount of pool %s must contain its path %s, but is %s" .name .path $path) -}}
{{- end -}}
{{- if hasPrefix (printf "%s/" $path) (printf "%s/" $.Values.csi.kubeletDirectory) -}}
{{- fail (printf "agent.pools: pool %s mounts %s, which must not contain csi.kubeletDirectory" .name $path) -}}
{{- end -}}
{{- if hasPrefix (printf "%s/" $path) (printf "%s/" $state) -}}
{{- fail (printf "agent.pools: pool %s mounts %s, which must not contain agent.stateDirectory" .name $path) -}}
{{- end -}}
{{- if and .mount (eq (default "" .type) "Directory") -}}
{{- fail (printf "agent.pools: pool %s has a mount, so type Directory would not check its path. Remove one of the two" .name) -}}
{{- end -}}
{{- if and $.Values.storageNodeSelector (eq (default "" .type) "Directory") -}}
{{- fail (printf "agent.pools: pool %s has the type Directory, so no agent would start on a node outside storageNodeSelector. Remove the type" .name) -}}
{{- end -}}
{{- if and (hasKey . "overcommit") (or (lt (float64 .overcommit) 1.0) (gt (float64 .overcommit) 100.0)) -}}
{{- fail (printf "agent.pools: the overcommit of pool %s on all nodes must be a ratio from 1 to 100, but is %v" .name .overcommit) -}}
{{- end -}}
{{- if not (hasKey $mounted $path) -}}
{{- $_ := set $mounted $path true -}}
{{- $poolMounts = append $poolMounts (dict "name" .name "path" $path "type" .type) -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "colo-operator.agentName" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: agent
  minReadySeconds: {{ .Values.agent.minReadySeconds }}
  updateStrategy:
    type: {{ .Values.agent.updateStrategy.type | default "RollingUpdate" }}
    rollingUpdate: {maxUnavailable: {{ .Values.agent.updateStrategy.maxUnavailable }}}
  template:
    metadata:
      labels:
        {{- include "colo-operator.labels" . | nindent 8 }}
        app.kubernetes.io/component: agent
        {{- with .Values.agent.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: agent
        {{- with .Values.agent.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "colo-operator.agentServiceAccount" . }}
      # The projected volume below provides a token that is bound to the pod, and so to its node.
      automountServiceAccountToken: false
      {{- with (default .Values.agent.priorityClassName .Values.priorityClassName) }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: {{ .Values.agent.terminationGracePeriodSeconds }}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
        {{- if not (kindIs "invalid" .Values.agent.guestSocket.group) }}
        # A member of the group can assign a socket to it without any capability.
        supplementalGroups: [{{ int .Values.agent.guestSocket.group }}]
        {{- end }}
      containers:
        - name: agent
          image: {{ include "colo-operator.image" (list . "agent") }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - --kubernetes=true
            - --kubernetes-namespace=$(POD_NAMESPACE)
            - --node-name=$(NODE_NAME)
            {{- range .Values.agent.pools }}
            - --pool={{ .name }}={{ .path }}
            {{- if gt (float64 .overcommit) 1.0 }}
            - --pool-overcommit={{ .name }}={{ .overcommit }}
            {{- end }}
            {{- if kindIs "string" .minFree | ternary .minFree (hasKey . "minFree") }}
            - --pool-min-free={{ .name }}={{ kindIs "string" .minFree | ternary .minFree (int64 .minFree) }}
            {{- end }}
            {{- end }}
            - --advertise-ip=$(POD_IP)
            - --socket-directory={{ .Values.agent.runDirectory }}/sockets
            {{- if not (kindIs "invalid" .Values.agent.guestSocket.group) }}
            - --guest-socket-group={{ int .Values.agent.guestSocket.group }}
            {{- end }}
            - --guest-socket-mode={{ .Values.agent.guestSocket.mode }}
            - --memory-buffer-directory={{ .Values.agent.memoryBuffer.path }}
            - --grpc-listen={{ .Values.agent.listenAddress }}:{{ .Values.agent.ports.grpc }}
            - --replication-listen={{ .Values.agent.listenAddress }}:{{ .Values.agent.ports.replication }}
            {{- if or .Values.agent.guestTcp.enabled .Values.agent.guestSocket.anyNode }}
            - --guest-nodes=all
            {{- end }}
            {{- if .Values.agent.guestTcp.enabled }}
            - --guest-listen={{ .Values.agent.guestTcp.listenAddress }}:{{ .Values.agent.ports.guest }}
            - --guest-tls={{ .Values.agent.guestTcp.tls }}
            {{- end }}
            - --metrics-listen={{ .Values.agent.listenAddress }}:{{ .Values.agent.ports.metrics }}
            {{- with .Values.agent.source.deny }}
            - --source-deny={{ join "," . }}
            {{- end }}
            {{- with .Values.agent.source.allow }}
            - --source-allow={{ join "," . }}
            {{- end }}
            - --log-format={{ .Values.agent.logFormat }}
            {{- if include "colo-operator.hasTls" . }}
            {{- if include "colo-operator.signsAgents" . }}
            # The agent requests a certificate for its node. The key never leaves the node, and survives the pod.
            - --tls-signer=colo.dev/agent
            - --tls-certificate-file={{ .Values.agent.runDirectory }}/tls/tls.crt
            - --tls-key-file={{ .Values.agent.runDirectory }}/tls/tls.key
            - --tls-ca-file=/etc/colo/authority/ca.crt
            {{- else }}
            # Mount the whole directory, because Kubernetes never updates a subPath mount.
            - --tls-directory=/etc/colo/tls
            {{- end }}
            {{- if include "colo-operator.nodeNamesRequired" . }}
            - --tls-node-names-required=true
            {{- end }}
            {{- end }}
            {{- if .Values.csi.enabled }}
            - --csi-kubelet-directory={{ .Values.csi.kubeletDirectory }}
            - --csi-run-directory={{ .Values.agent.runDirectory }}/csi
            - --csi-cgroup-directory=/node-cgroups
            - --csi-max-dirty-mib={{ int .Values.csi.maxDirtyMiB }}
            - --csi-lock-memory={{ .Values.csi.lockMemory }}
            - --csi-io-flusher={{ .Values.csi.ioFlusher }}
            {{- end }}
            {{- range .Values.agent.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: COLO_AGENT_STATE_DIRECTORY, value: {{ quote $state }}}
            - {name: COLO_AGENT_NODE_MOUNTS_FILE, value: /node-mountinfo}
            - {name: COLO_AGENT_LINK_PORT, value: {{ quote .Values.agent.ports.link }}}
            {{- if .Values.agent.source.proxySecret }}
            # Without the Secret, the reference stays unresolved. The agent then starts, and its imports fail.
            - name: PROXY_OF_SECRET
              valueFrom: {secretKeyRef: {name: {{ quote .Values.agent.source.proxySecret }}, key: url, optional: true}}
            - {name: COLO_AGENT_SOURCE_PROXY, value: $(PROXY_OF_SECRET)}
            {{- else if .Values.agent.source.proxy }}
            - {name: COLO_AGENT_SOURCE_PROXY, value: {{ quote .Values.agent.source.proxy }}}
            {{- end }}
            {{- with .Values.agent.source.noProxy }}
            - {name: COLO_AGENT_SOURCE_NO_PROXY, value: {{ join "," . | quote }}}
            {{- end }}
            {{- if .Values.agent.source.sharedRoot }}
            - {name: COLO_AGENT_SOURCE_SHARED_ROOT, value: "true"}
            {{- end }}
            {{- if .Values.agent.source.caConfigMap }}
            - {name: COLO_AGENT_SOURCE_CA_FILE, value: /etc/colo/source/ca.crt}
            {{- end }}
          ports:
            - {name: grpc, containerPort: {{ .Values.agent.ports.grpc }}, hostPort: {{ .Values.agent.ports.grpc }}, protocol: TCP}
            - {name: replication, containerPort: {{ .Values.agent.ports.replication }}, hostPort: {{ .Values.agent.ports.replication }}, protocol: TCP}
            {{- if .Values.agent.guestTcp.enabled }}
            - {name: guest, containerPort: {{ .Values.agent.ports.guest }}, hostPort: {{ .Values.agent.ports.guest }}, protocol: TCP}
            {{- end }}
            - {name: metrics, containerPort: {{ .Values.agent.ports.metrics }}, hostPort: {{ .Values.agent.ports.metrics }}, protocol: TCP}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
          # This probe ignores the disks, because a restart does not repair a disk that hangs.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            {{- toYaml (mergeOverwrite $securityContext .Values.agent.securityContext) | nindent 12 }}
          resources:
            {{- toYaml .Values.agent.resources | nindent 12 }}
          volumeMounts:
            {{- range $poolMounts }}
            - {name: pool-{{ .name }}, mountPath: {{ .path }}, mountPropagation: {{ default "HostToContainer" $.Values.agent.poolPropagation }}}
            {{- end }}
            - {name: state, mountPath: {{ quote $state }}}
            - {name: node-mounts, mountPath: /node-mountinfo, readOnly: true}
            - {name: run, mountPath: {{ .Values.agent.runDirectory }}}
            - {name: memory-buffers, mountPath: {{ .Values.agent.memoryBuffer.path }}}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.agent.source.caConfigMap }}
            - {name: source-authorities, mountPath: /etc/colo/source, readOnly: true}
            {{- end }}
            {{- if .Values.csi.enabled }}
            # Never mount the pods' directories here. An agent that ends with the last copy of a volume's mount would wait for itself.
            - {name: csi-socket, mountPath: {{ .Values.csi.kubeletDirectory }}/plugins/csi.colo.dev}
            - {name: csi-registration, mountPath: {{ .Values.csi.kubeletDirectory }}/plugins_registry}
            - {name: dev, mountPath: /dev}
            - {name: sys, mountPath: /sys}
            - {name: cgroups, mountPath: /node-cgroups, readOnly: true}
            {{- end }}
            - {name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- if include "colo-operator.signsAgents" . }}
            - {name: authority, mountPath: /etc/colo/authority, readOnly: true}
            {{- else if include "colo-operator.hasTls" . }}
            - {name: tls, mountPath: /etc/colo/tls, readOnly: true}
            {{- end }}
      volumes:
        {{- range $poolMounts }}
        - name: pool-{{ .name }}
          hostPath: {path: {{ .path }}, type: {{ default "DirectoryOrCreate" .type }}}
        {{- end }}
        - name: state
          hostPath: {path: {{ quote $state }}, type: DirectoryOrCreate}
        # Lists the mounts that do not propagate to the container, without giving access to them.
        - name: node-mounts
          hostPath: {path: /proc/1/mountinfo, type: File}
        - name: run
          hostPath: {path: {{ .Values.agent.runDirectory }}, type: DirectoryOrCreate}
        - name: memory-buffers
          hostPath: {path: {{ .Values.agent.memoryBuffer.path }}, type: DirectoryOrCreate}
        - name: tmp
          emptyDir: {}
        {{- with .Values.agent.source.caConfigMap }}
        # A missing ConfigMap must stop only imports, not the agent.
        - name: source-authorities
          configMap: {name: {{ quote . }}, optional: true}
        {{- end }}
        {{- if .Values.csi.enabled }}
        - name: csi-socket
          hostPath: {path: {{ .Values.csi.kubeletDirectory }}/plugins/csi.colo.dev, type: DirectoryOrCreate}
        - name: csi-registration
          hostPath: {path: {{ .Values.csi.kubeletDirectory }}/plugins_registry, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: sys
          hostPath: {path: /sys, type: Directory}
        - name: cgroups
          hostPath: {path: /sys/fs/cgroup, type: Directory}
        {{- end }}
        - name: service-account
          projected:
            # The programs that read tenants' images run as other users. The kubelet gives only the token to runAsUser.
            defaultMode: 256    # 0400
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt, mode: 292}]}    # 0444
              - downwardAPI: {items: [{path: namespace, mode: 292, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- if include "colo-operator.signsAgents" . }}
        # The kubelet starts the pod only after the operator has added this item.
        - name: authority
          secret: {secretName: {{ include "colo-operator.fullname" . }}-trust, items: [{key: ca.crt, path: ca.crt}]}
        {{- else if include "colo-operator.hasTls" . }}
        - name: tls
          {{- if .Values.tls.agentHostPath }}
          hostPath: {path: {{ .Values.tls.agentHostPath }}, type: Directory}
          {{- else }}
          secret:
            secretName: {{ include "colo-operator.agentName" . }}-tls
            defaultMode: 256    # 0400
          {{- end }}
        {{- end }}
      {{- with .Values.agent.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "colo-operator.agentTolerations" . }}
      tolerations:
        {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.agent.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
