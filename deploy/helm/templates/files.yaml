{{- $before := lookup "v1" "ConfigMap" .Release.Namespace (include "p2pledger.name" .) }}
{{- if and (dig "data" "network.json" "" $before) (not (or .Values.network.file .Values.maintenance)) }}
{{- fail "this upgrade would stop the node: pass --set-file network.file=network.json, or set maintenance=true" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "p2pledger.metadata" (list . "") | nindent 2 }}
data:
  plan.json: {{ include "p2pledger.plan" . | quote }}
  {{- with .Values.network.file }}
  {{- if not (hasPrefix "{" (trim .)) }}
  {{- fail "network.file must be the file's content, not its name: pass --set-file network.file=network.json" }}
  {{- end }}
  network.json: {{ toJson . }}
  {{- end }}
  {{- (.Files.Glob "files/*.py").AsConfig | nindent 2 }}
{{- if .Values.testNetwork.enabled }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (printf "%s-seed" (include "p2pledger.name" .)) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "p2pledger.metadata" (list . "-seed") | nindent 2 }}
immutable: true
data:
  seed: {{ .Values.testNetwork.seed | b64enc | default (dig "data" "seed" "" $kept) | default (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
