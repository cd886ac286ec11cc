# Generated from charts/colo-operator/templates/keeper-daemonset.yaml by `make manifests`. Do not edit.
# The keeper holds the devices of a node while its agent restarts, and runs mkfs and mount for the agent.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: colo-operator-keeper
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: keeper
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: keeper
  # A node loses its devices if agent and keeper end at the same time. So the operator deletes each keeper after its agent is updated.
  updateStrategy:
    type: OnDelete
  template:
    metadata:
      labels:
        app.kubernetes.io/name: colo-operator
        app.kubernetes.io/instance: colo-operator
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/component: keeper
      annotations:
        kubectl.kubernetes.io/default-container: keeper
    spec:
      serviceAccountName: colo-operator-keeper
      automountServiceAccountToken: false
      # For a running mkfs or fsck. An idle pod ends at once.
      terminationGracePeriodSeconds: 600
      priorityClassName: system-node-critical
      # The keeper connects only to the kubelet's health port, and must not wait for the pod network.
      hostNetwork: true
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: keeper
          image: ghcr.io/colo-operator/colo-agent:0.2.0
          imagePullPolicy: IfNotPresent
          command: [dotnet, /app/colo-keeper.dll, /run/colo/csi/keeper/devices.sock]
          args: ["10248", "360"]
          env:
            - {name: COLO_KEEPER_TOOLS_SOCKET, value: /run/colo/csi/keeper/tools.sock}
          # Without privileges, SELinux and AppArmor may reject the descriptors that the privileged agent sends.
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          resources:
            requests:
              cpu: 5m
              memory: 32Mi
          volumeMounts:
            - {name: sockets, mountPath: /run/colo/csi/keeper}
        # A container of its own, so that a failure of mkfs or fsck cannot end the keeper.
        - name: tools
          image: ghcr.io/colo-operator/colo-agent:0.2.0
          imagePullPolicy: IfNotPresent
          command: [dotnet, /app/colo-keeper.dll, tools, /run/colo/csi/keeper/tools.sock]
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          resources:
            requests:
              cpu: 5m
              memory: 32Mi
          volumeMounts:
            - {name: sockets, mountPath: /run/colo/csi/keeper}
            - {name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional}
            - {name: plugins, mountPath: /var/lib/kubelet/plugins, mountPropagation: Bidirectional}
            - {name: dev, mountPath: /dev}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: sockets
          hostPath: {path: /run/colo/csi/keeper, type: DirectoryOrCreate}
        - name: pods
          hostPath: {path: /var/lib/kubelet/pods, type: Directory}
        - name: plugins
          hostPath: {path: /var/lib/kubelet/plugins, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: tmp
          emptyDir: {}
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
        - key: colo.dev/node-lost
          operator: Exists
