# Generated from charts/colo-operator/templates/tls-certmanager.yaml by `make manifests`. Do not edit.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: colo-operator-ca
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
spec:
  isCA: true
  commonName: colo-ca
  secretName: colo-operator-ca
  duration: 87600h
  # With another key, operator and agents would not trust each other until all of them have new certificates.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: colo-operator-self-signed, kind: Issuer, group: cert-manager.io}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: colo-operator-operator-tls
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  commonName: colo-operator
  dnsNames: [colo-operator]
  secretName: colo-operator-operator-tls
  duration: 2160h
  renewBefore: 720h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef:
    group: cert-manager.io
    kind: Issuer
    name: colo-operator-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: colo-operator-agent-tls
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
spec:
  commonName: colo-agent
  dnsNames: [colo-agent]
  secretName: colo-operator-agent-tls
  duration: 2160h
  renewBefore: 720h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef:
    group: cert-manager.io
    kind: Issuer
    name: colo-operator-ca
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: colo-operator-self-signed
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: colo-operator-ca
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
spec:
  ca:
    secretName: colo-operator-ca
