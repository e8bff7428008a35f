{{- $values := .Values }}
{{- $isTest := $values.testNetwork.enabled }}
{{- $isRunning := and (or $isTest $values.network.file) (not $values.maintenance) }}
{{- $services := include "p2pledger.services" . | fromYaml }}
{{- $small := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "2Gi") }}
# The services share the node's pod, since they read its directory. A validator must never have a second replica.
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "p2pledger.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ ternary (int $values.testNetwork.validators) 1 $isTest }}
  serviceName: {{ include "p2pledger.name" . | quote }}
  podManagementPolicy: Parallel # No validator is ready without a quorum.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ ternary "Delete" "Retain" $isTest }}
  selector:
    matchLabels: {{- include "p2pledger.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "p2pledger.podLabels" (list . (include "p2pledger.current" .)) | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: admin
        checksum/plan: {{ include "p2pledger.plan" . | sha256sum | quote }}
        {{- with $values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "p2pledger.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      {{- if not $values.maintenance }}
      initContainers:
        - name: prepare
          {{- include "p2pledger.container" . | nindent 10 }}
          command: [python3, /run/p2pledger/chart/prepare.py, "--listen=[::]:7400", "--pod=$(POD_NAME)"{{ if and $isRunning (pick $services "web" "mintette") }}, --session-key{{ end }}]
          resources: {{ toJson $small }}
          {{- $mounts := concat (list "chart" "ledgers") (ternary list (list "public") (empty (pick $services "web" "mintette" "export"))) }}
          {{- range $name, $_ := omit (include "p2pledger.secrets" . | fromYaml) "fix" "web" }}{{ $mounts = append $mounts $name }}{{ end }}
          {{- $pod := dict "name" "POD_NAME" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")) }}
          {{- include "p2pledger.environment" (list . "prepare" $mounts (list $pod)) | nindent 10 }}
      {{- end }}
      containers:
        {{- range $name, $service := ternary $services dict (not (not $isRunning)) }}
        {{- $own := get $values $name }}
        - name: {{ $name }}
          {{- include "p2pledger.container" $ | nindent 10 }}
          command: {{ toJson $service.command }}
          args: {{ prepend ($own.args | default list) (printf "--metrics=[::]:%d" (int $service.metrics)) | toJson }}
          ports:
            - {name: {{ trunc 7 $name }}-metrics, containerPort: {{ $service.metrics }}}
            {{- with $service.port }}
            - {name: {{ $name }}, containerPort: {{ . }}}
            {{- end }}
          startupProbe:
            httpGet: {path: /live, port: {{ $service.metrics }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /live, port: {{ $service.metrics }}}
            periodSeconds: 15
            timeoutSeconds: 10
            failureThreshold: 8
          readinessProbe:
            # An update waits for each new pod. In a test network, the first one may have no quorum until the others follow.
            httpGet: {path: {{ ternary "/live" "/ready" $isTest }}, port: {{ $service.metrics }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson $own.resources }}
          {{- include "p2pledger.environment" (list $ $name $service.mounts $own.env) | nindent 10 }}
        {{- end }}
        # For 'kubectl exec'. Unlike the node, it sees the member key.
        - name: admin
          {{- include "p2pledger.container" . | nindent 10 }}
          command: [sh, -c, "trap 'kill $!; exit 0' TERM; sleep infinity & wait"]
          resources: {{ toJson (dict "requests" $small.requests "limits" (pick (($values.node.resources).limits | default dict) "memory")) }}
          {{- include "p2pledger.environment" (list . "admin" (list "ledgers" "member" "pin") list) | nindent 10 }}
      volumes: {{- include "p2pledger.volumes" . | nindent 8 }}
  {{- if $values.persistence.existingClaim }}
  {{- if $isTest }}{{ fail "each validator of a test network needs its own volume: unset persistence.existingClaim" }}{{ end }}
        - {name: data, persistentVolumeClaim: {claimName: {{ quote $values.persistence.existingClaim }}}}
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $values.persistence.size }}}
  {{- end }}
{{- if $values.disruptionBudget.enabled }}
{{- $spare := ternary (div (sub $values.testNetwork.validators 1) 3) (ternary 0 1 (eq $values.institution.kind "validator")) $isTest }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "p2pledger.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: {{ ternary $spare $values.disruptionBudget.maxUnavailable (kindIs "invalid" $values.disruptionBudget.maxUnavailable) }}
  selector:
    matchLabels: {{- include "p2pledger.selector" (list . "node") | nindent 6 }}
{{- end }}
