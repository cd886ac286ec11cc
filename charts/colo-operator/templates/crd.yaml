{{- if .Values.crds.install }}
{{- $crd := required "the CRD is missing from the chart (make crds)" (.Files.Get "files/crds/colo.dev_replicatedvolumes.yaml") }}
{{- /* Edit the CRD as text, because a round trip through YAML would write the largest numbers as floats. */}}
{{- $keep := "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n" }}
{{- regexReplaceAllLiteral "(?m)^metadata:\n" $crd $keep }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_replicatedvolumesnapshots.yaml") $keep }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_colonodes.yaml") $keep }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_imagesources.yaml") $keep }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_protectedvirtualmachines.yaml") $keep }}
---
{{ regexReplaceAllLiteral "(?m)^metadata:\n" (.Files.Get "files/crds/colo.dev_standbys.yaml") $keep }}
{{- end }}
