{{- if .Values.crds.install }}
{{- $keep := "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n" }}
{{- regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_snapshotschedules.yaml") $keep }}
{{- end }}
