{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create }}
{{- $metadata := include "p2pledger.metadata" (list . "") | fromYaml }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ mergeOverwrite $metadata (dict "name" ($account.name | default $metadata.name) "annotations" $account.annotations) | toJson }}
automountServiceAccountToken: false
{{- else if $account.annotations }}
{{- fail "serviceAccount.annotations needs serviceAccount.create" }}
{{- end }}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $own := dict "matchLabels" (dict "app.kubernetes.io/name" "p2pledger" "app.kubernetes.io/instance" .Release.Name) }}
{{- $ports := dict "metrics" list }}
{{- range $name, $service := include "p2pledger.services" . | fromYaml }}
{{- $_ := set $ports "metrics" (append $ports.metrics $service.metrics) }}
{{- with $service.port }}{{ $_ := set $ports $name (list .) }}{{ end }}
{{- end }}
{{- if .Values.node.settings.index }}{{ $_ := set $ports "node" (append $ports.node 7410) }}{{ end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "p2pledger.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{ toJson $own }}
  policyTypes: [Ingress{{ if $policy.egress }}, Egress{{ end }}]
  ingress:
    - from: [{podSelector: {{ toJson $own }}}]
    {{- range $name, $numbers := $ports }}
    {{- $isPublic := not (or (eq $name "metrics") $.Values.testNetwork.enabled) }}
    {{- $sources := $policy.from | default dict }}
    {{- if ternary (get $sources $name) $isPublic (hasKey $sources $name) }}
    - ports: [{{ range $numbers }}{port: {{ . }}}, {{ end }}]
      from: {{ get $sources $name | default list | toJson }}
    {{- end }}
    {{- end }}
  {{- with $policy.egress }}
  egress:
    - to: [{podSelector: {{ toJson $own }}}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
