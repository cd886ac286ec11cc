# Generated from charts/colo-operator/templates/operator-deployment.yaml by `make manifests`. Do not edit.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: colo-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: operator
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: colo-operator
        app.kubernetes.io/instance: colo-operator
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/component: operator
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: colo-operator
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          image: ghcr.io/colo-operator/colo-operator:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - --namespace=$(POD_NAMESPACE)
            - --identity=$(POD_NAME)@$(NODE_NAME)
            - --metrics-listen=0.0.0.0:8080
            - --leader-elect=true
            - --leader-lease=6s
            - --deletion-grace=5m
            - --workers=32
            - --csi=true
            - --free-pods-of-lost-nodes=true
            - --snapshot-class-name=colo
            - --snapshot-class-default=true
            - --snapshot-class-retain=false
            - --snapshot-class-release=colo-operator
            - --log-format=json
            - --tls-certificate-file=/etc/colo/tls/tls.crt
            - --tls-key-file=/etc/colo/tls/tls.key
            - --tls-ca-file=/etc/colo/tls/ca.crt
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: COLO_OPERATOR_KEEPER_DAEMON_SET, value: colo-operator-keeper}
            - {name: COLO_OPERATOR_AGENT_DAEMON_SET, value: colo-operator-agent}
            - {name: COLO_OPERATOR_DRAIN_GUARD, value: colo-operator-drain-guard}
          ports:
            - {name: metrics, containerPort: 8080, protocol: TCP}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 128Mi
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            # Mount the whole directory, because Kubernetes never updates a subPath mount.
            - {name: tls, mountPath: /etc/colo/tls, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: tls
          secret:
            secretName: colo-operator-operator-tls
            defaultMode: 288    # 0440: readable by the pod's group
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 30
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 30
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: colo-operator
                    app.kubernetes.io/instance: colo-operator
                    app.kubernetes.io/component: operator
