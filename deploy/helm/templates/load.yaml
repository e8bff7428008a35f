{{- $load := .Values.testNetwork.load }}
{{- if and .Values.testNetwork.enabled $load.generators (not .Values.maintenance) }}
{{- if gt (int $load.generators) (int .Values.testNetwork.validators) }}
{{- fail "testNetwork.load.generators must not exceed testNetwork.validators: each acts as one member" }}
{{- end }}
{{- $service := printf "%s-load" (include "p2pledger.name" .) }}
# Each revision of the release measures again.
apiVersion: batch/v1
kind: Job
metadata: {{- include "p2pledger.metadata" (list . (printf "-load-%d" .Release.Revision)) | nindent 2 }}
spec:
  completionMode: Indexed
  completions: {{ $load.generators }}
  parallelism: {{ $load.generators }}
  backoffLimit: 0
  activeDeadlineSeconds: {{ int $load.deadlineSeconds }}
  template:
    metadata:
      labels: {{- include "p2pledger.podLabels" (list . (include "p2pledger.selector" (list . "load"))) | nindent 8 }}
    spec:
      {{- include "p2pledger.pod" . | nindent 6 }}
      restartPolicy: Never
      subdomain: {{ $service }}
      containers:
        - name: load
          {{- include "p2pledger.container" . | nindent 10 }}
          command:
            - python3
            - /run/p2pledger/chart/load.py
            - --generators={{ $load.generators }}
            - --first={{ $service }}-{{ .Release.Revision }}-0.{{ $service }}.{{ include "p2pledger.domain" . }}
            - "--listen=[::]:7420"
          args: {{ toJson $load.args }}
          resources: {{ toJson $load.resources }}
          {{- include "p2pledger.environment" (list . "load" (list "chart" "seed") list) | nindent 10 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "p2pledger.volumes" . | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "p2pledger.metadata" (list . "-load") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "p2pledger.selector" (list . "load") | nindent 4 }}
  ports:
    - {name: start, port: 7420}
{{- end }}
