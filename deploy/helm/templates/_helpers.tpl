{{/* Short enough for the suffixes of pods, jobs and Services. */}}
{{- define "p2pledger.name" -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" .Release.Name) }}
{{- fail "the release's name must be a DNS label of at most 40 characters that begins with a letter" }}
{{- end }}
{{- .Release.Name }}
{{- end }}

{{/* With the final dot, resolvers skip the pod's search domains. */}}
{{- define "p2pledger.domain" -}}
{{ .Release.Namespace }}.svc.{{ trimSuffix "." .Values.clusterDomain }}.
{{- end }}

{{/* Takes the root and a component. */}}
{{- define "p2pledger.selector" -}}
app.kubernetes.io/name: p2pledger
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/*
The labels of the node pods that get a name in the DNS. In a test network, only pods with the current values do, so
that the load does not begin on validators that an upgrade is about to replace.
*/}}
{{- define "p2pledger.current" -}}
{{ include "p2pledger.selector" (list . "node") }}
{{- if .Values.testNetwork.enabled }}
checksum/values: {{ list .Chart.AppVersion (omit .Values "testNetwork") | toJson | sha256sum | trunc 16 | quote }}
{{- end }}
{{- end }}

{{/* Takes the root and a suffix of the name. */}}
{{- define "p2pledger.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "p2pledger.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: p2pledger
  app.kubernetes.io/instance: {{ $root.Release.Name | quote }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{/* Takes the root and the chart's own labels of a pod. */}}
{{- define "p2pledger.podLabels" -}}
{{ last . }}
{{- range $name, $value := (first .).Values.podLabels }}
{{- if hasKey (fromYaml (last $)) $name }}{{ fail (printf "podLabels: %s is set by the chart" $name) }}{{ end }}
{{ quote $name }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "p2pledger.pod" -}}
automountServiceAccountToken: false
{{- if or (.Values.serviceAccount).name (.Values.serviceAccount).create }}
serviceAccountName: {{ .Values.serviceAccount.name | default (include "p2pledger.name" .) | quote }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- if .Values.affinity }}
affinity: {{ toJson .Values.affinity }}
{{- else }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: p2pledger
              app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "p2pledger.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The input of files/prepare.py, apart from the network file. */}}
{{- define "p2pledger.plan" -}}
{{- $values := .Values }}
{{- $plan := dict "settings" $values.node.settings }}
{{- range list "name" "listen_host" "listen_port" "index_port" "metrics" "address" "region" "read_only" }}
{{- if hasKey $values.node.settings . }}{{ fail (printf "node.settings.%s is set by the chart" .) }}{{ end }}
{{- end }}
{{- if $values.testNetwork.enabled }}
{{- $name := include "p2pledger.name" . }}
{{- $hosts := list }}
{{- range until (int $values.testNetwork.validators) }}
{{- $hosts = append $hosts (printf "%s-%d.%s.%s" $name . $name (include "p2pledger.domain" $)) }}
{{- end }}
{{- /* Every start computes the genesis again, so an upgrade keeps the defaults of the installation. */}}
{{- $defaults := .Files.Get "files/founding-defaults.json" | fromJson }}
{{- $before := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "plan.json" "{}" | fromJson }}
{{- with $before.test_network }}
{{- $defaults = dict "rules" (.rules | default 6) "parameters" (.defaults | default dict) }}
{{- end }}
{{- $network := dict "name" $name "hosts" $hosts "rules" ($values.testNetwork.rules | default $defaults.rules) }}
{{- $_ := set $network "defaults" $defaults.parameters }}
{{- $_ := set $network "parameters" $values.testNetwork.parameters }}
{{- $_ := set $plan "test_network" $network }}
{{- else }}
{{- $_ := required "institution.name is required" $values.institution.name }}
{{- if eq $values.institution.kind "validator" }}
{{- $_ := required "a validator needs institution.address" $values.institution.address }}
{{- end }}
{{- $_ := set $plan "institution" $values.institution }}
{{- $_ := set $plan "genesis_hash" ($values.network.genesisHash | default "") }}
{{- $_ := set $plan "ledgers" (ternary $values.relay.ledgers dict $values.relay.enabled) }}
{{- end }}
{{- toJson $plan }}
{{- end }}
