{{- $services := include "p2pledger.services" . | fromYaml }}
# All Services publish pods that are not ready. A validator becomes ready only once its peers reach it, and one
# service that is not ready must not cut off the others in its pod.
apiVersion: v1
kind: Service
metadata: {{- include "p2pledger.metadata" (list . "") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "p2pledger.current" . | nindent 4 }}
  ports:
    {{- range $name, $service := $services }}
    - {name: {{ $name }}-metrics, port: {{ $service.metrics }}}
    {{- end }}
{{- range $name, $service := $services }}
{{- if and $service.port (not $.Values.testNetwork.enabled) }}
{{- $own := (get $.Values $name).service }}
---
apiVersion: v1
kind: Service
metadata: {{- include "p2pledger.metadata" (list $ (print "-" $name)) | nindent 2 }}
    {{- with $own.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations: {{ toJson $own.annotations }}
spec:
  {{- range $field, $value := omit $own "annotations" "labels" "port" "nodePort" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: {{- include "p2pledger.selector" (list $ "node") | nindent 4 }}
  ports:
    - name: {{ $name }}
      port: {{ $own.port | default $service.port }}
      targetPort: {{ $service.port }}
      {{- with $own.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- if and (eq $name "node") $.Values.node.settings.index }}
    - {name: index, port: 7410}
    {{- end }}
{{- end }}
{{- end }}
