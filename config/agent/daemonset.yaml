# Generated from charts/colo-operator/templates/agent-daemonset.yaml by `make manifests`. Do not edit.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: colo-operator-agent
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: agent
  minReadySeconds: 5
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: colo-operator
        app.kubernetes.io/instance: colo-operator
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/component: agent
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      serviceAccountName: colo-operator-agent
      # The projected volume below provides a token that is bound to the pod, and so to its node.
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 40
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: ghcr.io/colo-operator/colo-agent:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - --kubernetes=true
            - --kubernetes-namespace=$(POD_NAMESPACE)
            - --node-name=$(NODE_NAME)
            - --pool=default=/var/lib/colo/default
            - --advertise-ip=$(POD_IP)
            - --socket-directory=/run/colo/sockets
            - --guest-socket-mode=0660
            - --memory-buffer-directory=/dev/shm/colo
            - --grpc-listen=0.0.0.0:9540
            - --replication-listen=0.0.0.0:9541
            - --metrics-listen=0.0.0.0:9543
            - --log-format=json
            # Mount the whole directory, because Kubernetes never updates a subPath mount.
            - --tls-directory=/etc/colo/tls
            - --csi-kubelet-directory=/var/lib/kubelet
            - --csi-run-directory=/run/colo/csi
            - --csi-cgroup-directory=/node-cgroups
            - --csi-max-dirty-mib=32
            - --csi-lock-memory=true
            - --csi-io-flusher=true
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: COLO_AGENT_STATE_DIRECTORY, value: "/var/lib/colo-agent"}
            - {name: COLO_AGENT_NODE_MOUNTS_FILE, value: /node-mountinfo}
            - {name: COLO_AGENT_LINK_PORT, value: "9544"}
          ports:
            - {name: grpc, containerPort: 9540, hostPort: 9540, protocol: TCP}
            - {name: replication, containerPort: 9541, hostPort: 9541, protocol: TCP}
            - {name: metrics, containerPort: 9543, hostPort: 9543, protocol: TCP}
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
            privileged: true
            readOnlyRootFilesystem: true
            runAsGroup: 0
            runAsUser: 0
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          volumeMounts:
            - {name: pool-default, mountPath: /var/lib/colo, mountPropagation: HostToContainer}
            - {name: state, mountPath: "/var/lib/colo-agent"}
            - {name: node-mounts, mountPath: /node-mountinfo, readOnly: true}
            - {name: run, mountPath: /run/colo}
            - {name: memory-buffers, mountPath: /dev/shm/colo}
            - {name: tmp, mountPath: /tmp}
            # Never mount the pods' directories here. An agent that ends with the last copy of a volume's mount would wait for itself.
            - {name: csi-socket, mountPath: /var/lib/kubelet/plugins/csi.colo.dev}
            - {name: csi-registration, mountPath: /var/lib/kubelet/plugins_registry}
            - {name: dev, mountPath: /dev}
            - {name: sys, mountPath: /sys}
            - {name: cgroups, mountPath: /node-cgroups, readOnly: true}
            - {name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: tls, mountPath: /etc/colo/tls, readOnly: true}
      volumes:
        - name: pool-default
          hostPath: {path: /var/lib/colo, type: DirectoryOrCreate}
        - name: state
          hostPath: {path: "/var/lib/colo-agent", type: DirectoryOrCreate}
        # Lists the mounts that do not propagate to the container, without giving access to them.
        - name: node-mounts
          hostPath: {path: /proc/1/mountinfo, type: File}
        - name: run
          hostPath: {path: /run/colo, type: DirectoryOrCreate}
        - name: memory-buffers
          hostPath: {path: /dev/shm/colo, type: DirectoryOrCreate}
        - name: tmp
          emptyDir: {}
        - name: csi-socket
          hostPath: {path: /var/lib/kubelet/plugins/csi.colo.dev, type: DirectoryOrCreate}
        - name: csi-registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: sys
          hostPath: {path: /sys, type: Directory}
        - name: cgroups
          hostPath: {path: /sys/fs/cgroup, type: Directory}
        - name: service-account
          projected:
            # The programs that read tenants' images run as other users. The kubelet gives only the token to runAsUser.
            defaultMode: 256    # 0400
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt, mode: 292}]}    # 0444
              - downwardAPI: {items: [{path: namespace, mode: 292, fieldRef: {fieldPath: metadata.namespace}}]}
        - name: tls
          secret:
            secretName: colo-operator-agent-tls
            defaultMode: 256    # 0400
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
        - key: colo.dev/node-lost
          operator: Exists
