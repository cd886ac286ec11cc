{{- if .Values.csi.enabled }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.colo.dev
  {{- include "colo-operator.metadata" (list . "csi") | nindent 2 }}
spec:
  # The volume's record enforces the single writer, so there is no VolumeAttachment that could get stuck.
  attachRequired: false
  podInfoOnMount: false
  fsGroupPolicy: File
  storageCapacity: true
  volumeLifecycleModes: [Persistent]
{{- with .Values.csi.storageClass }}
{{- if .create }}
{{- $metadata := include "colo-operator.metadata" (list $ "csi") | fromYaml }}
{{- if .default }}
{{- $_ := set $metadata "annotations" (merge (dict "storageclass.kubernetes.io/is-default-class" "true") (default dict $metadata.annotations)) }}
{{- end }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ .name }}
  {{- toYaml $metadata | nindent 2 }}
provisioner: csi.colo.dev
reclaimPolicy: {{ .reclaimPolicy }}
volumeBindingMode: {{ .volumeBindingMode }}
allowVolumeExpansion: true
parameters:
  {{- toYaml (merge (dict) .parameters (dict "storagePool" (first $.Values.agent.pools).name)) | nindent 2 }}
{{- with .mountOptions }}
mountOptions:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- /* If a CRD appears later, the operator creates its class, and the next upgrade adopts that. */}}
{{- with .Values.csi.snapshotClass }}
{{- $apis := $.Capabilities.APIVersions }}
{{- $kinds := dict }}
{{- if $apis.Has "snapshot.storage.k8s.io/v1" }}
{{- $_ := set $kinds "VolumeSnapshotClass" (list "snapshot" "v1") }}
{{- end }}
{{- range $version := list "v1beta2" "v1" }}
{{- if $apis.Has (print "groupsnapshot.storage.k8s.io/" $version) }}
{{- $_ := set $kinds "VolumeGroupSnapshotClass" (list "groupsnapshot" $version) }}
{{- end }}
{{- end }}
{{- $class := . }}
{{- range $kind, $api := ternary $kinds (dict) .create }}
{{- $metadata := include "colo-operator.metadata" (list $ "csi") | fromYaml }}
{{- if $class.default }}
{{- $default := dict (print (first $api) ".storage.kubernetes.io/is-default-class") "true" }}
{{- $_ := set $metadata "annotations" (merge $default (default dict $metadata.annotations)) }}
{{- end }}
---
apiVersion: {{ first $api }}.storage.k8s.io/{{ last $api }}
kind: {{ $kind }}
metadata:
  name: {{ $class.name }}
  {{- toYaml $metadata | nindent 2 }}
driver: csi.colo.dev
deletionPolicy: {{ $class.deletionPolicy }}
{{- with $class.parameters }}
parameters:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
