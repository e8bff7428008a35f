{{/*
The node and its enabled services, by name.

  command   as in the systemd units
  port      its own port, which gets a Service
  metrics   the port of its probes and metrics
  mounts    keys of "p2pledger.mounts"
*/}}
{{- define "p2pledger.services" -}}
{{- $values := .Values }}
{{- range list "web" "fix" "relay" "keeper" "mintette" "export" }}
{{- if (get $values .).enabled }}
{{- if $values.testNetwork.enabled }}{{ fail (printf "a test network runs no services: unset %s.enabled" .) }}{{ end }}
{{- if and (has . (list "web" "fix" "export")) (not $values.node.settings.index) }}
{{- fail (printf "%s needs node.settings.index" .) }}
{{- end }}
{{- end }}
{{- end }}
node:
  # After a safety stop the container reports it, and starts the node once the stop is cleared.
  command:
    - sh
    - -c
    - p2pledger node report-stop & trap 'kill $!; wait; exit' TERM; wait $! && exec p2pledger node run{{ if or $values.web.enabled $values.mintette.enabled }} --session-key{{ end }} "$@"
    - sh
  port: 7400
  metrics: 7401
  mounts: [hide-keys, pin]
{{- if $values.web.enabled }}
{{- $name := printf "%s-web" (include "p2pledger.name" .) }}
web:
  command:
    - p2pledger
    - node
    - web
    - "--host=::"
    - --port=8080
    - --name={{ $name }}
    - --name={{ $name }}.{{ .Release.Namespace }}
    - --name={{ $name }}.{{ .Release.Namespace }}.svc
    - --name={{ $name }}.{{ include "p2pledger.domain" . }}
    {{- if $values.web.tlsSecret }}
    - --tls-certificate=/run/p2pledger/web/tls.crt
    - --tls-key=/run/p2pledger/web/tls.key
    {{- end }}
  port: 8080
  metrics: 7402
  mounts: [hide-keys, public-node-key, web]
{{- end }}
{{- if $values.fix.enabled }}
{{- $_ := required "fix.secret is required" $values.fix.secret }}
fix:
  command: [p2pledger, fix, serve, /run/p2pledger/fix/gateway.toml]
  port: 9880
  metrics: 7403
  mounts: [fix, fix-store, pin]
{{- end }}
{{- if $values.relay.enabled }}
{{- if not $values.relay.ledgers }}{{ fail "relay.ledgers is required" }}{{ end }}
relay:
  command:
    - p2pledger
    - link
    - relay
    - --directory=/var/lib/p2pledger
    {{- range $name, $_ := $values.relay.ledgers }}
    - --directory=/var/lib/p2pledger-ledgers/{{ $name }}
    {{- end }}
  metrics: 7404
  mounts: [ledgers, pin]
{{- end }}
{{- if $values.keeper.enabled }}
keeper:
  command:
    - p2pledger
    - confidential
    - serve
    - {{ quote $values.institution.name }}
    - "--host=::"
    - --port=7435
    - {{ print "--address=" (required "keeper.address is required" $values.keeper.address) | quote }}
    - --store=/var/lib/p2pledger-keeper
  port: 7435
  metrics: 7405
  mounts: [keeper, pin]
{{- end }}
{{- if $values.mintette.enabled }}
mintette:
  command:
    - p2pledger
    - money
    - rscoin
    - mintette
    - {{ required "mintette.money is required" $values.mintette.money | quote }}
    - /var/lib/p2pledger-mintette
    - "--host=::"
    - --port=7501
  port: 7501
  metrics: 7406
  mounts: [hide-keys, public-node-key, mintette]
{{- end }}
{{- if $values.export.enabled }}
{{- $out := print "--out=" (required "export.out is required" $values.export.out) }}
export:
  command: {{ concat (list "p2pledger" "report" "export" "--follow" $out) $values.export.tables | toJson }}
  metrics: 7407
  mounts: [public-keys, public-node-key]
{{- end }}
{{- end }}

{{/* Everything that a container may mount. Secrets have no subPath, so that their updates arrive. */}}
{{- define "p2pledger.mounts" -}}
data: {name: data, subPath: institution, mountPath: /var/lib/p2pledger}
hide-keys: {name: empty, mountPath: /var/lib/p2pledger/keys, readOnly: true}
public: {name: public, mountPath: /run/p2pledger/public}
public-keys: {name: public, subPath: keys, mountPath: /var/lib/p2pledger/keys, readOnly: true}
public-node-key: {name: public, subPath: node.key, mountPath: {{ printf "/var/lib/p2pledger/nodes/%s/node.key" .Values.institution.name | quote }}, readOnly: true}
fix-store: {name: data, subPath: fix, mountPath: /var/lib/p2pledger-fix}
keeper: {name: data, subPath: keeper, mountPath: /var/lib/p2pledger-keeper}
ledgers: {name: data, subPath: ledgers, mountPath: /var/lib/p2pledger-ledgers}
mintette: {name: data, subPath: mintette, mountPath: /var/lib/p2pledger-mintette}
chart: {name: chart, mountPath: /run/p2pledger/chart, readOnly: true}
{{- range $name, $_ := include "p2pledger.secrets" . | fromYaml }}
{{ $name }}: {name: {{ $name }}, mountPath: /run/p2pledger/{{ $name }}, readOnly: true}
{{- end }}
{{- end }}

{{/* The Secrets in use, by the names of their volumes. */}}
{{- define "p2pledger.secrets" -}}
{{- $values := .Values }}
{{- $secrets := dict "member" $values.secrets.memberKey "passphrase" $values.secrets.passphrase "pin" $values.secrets.pin "token-pins" $values.secrets.tokenPins }}
{{- if $values.testNetwork.enabled }}
{{- if or $values.institution.name $values.network.file (compact (values $secrets)) }}
{{- fail "a test network makes its own members and keys: unset institution, network and secrets" }}
{{- end }}
{{- $_ := set $secrets "seed" (printf "%s-seed" (include "p2pledger.name" .)) }}
{{- end }}
{{- if $values.web.enabled }}{{ $_ := set $secrets "web" $values.web.tlsSecret }}{{ end }}
{{- if $values.fix.enabled }}{{ $_ := set $secrets "fix" $values.fix.secret }}{{ end }}
{{- range $name, $ledger := ternary $values.relay.ledgers dict $values.relay.enabled }}
{{- $_ := set $secrets (print "ledger-" $name) $ledger.secret }}
{{- end }}
{{- range $volume, $secret := $secrets }}
{{- if $secret }}
{{ $volume }}: {{ quote $secret }}
{{- end }}
{{- end }}
{{- end }}

{{/* A container's variables and mounts. Takes the root, its name, its mounts and its own variables. */}}
{{- define "p2pledger.environment" -}}
{{- $root := index . 0 }}
{{- $known := include "p2pledger.mounts" $root | fromYaml }}
{{- $mounts := concat (list "data" "passphrase") (index . 2) | uniq }}
{{- if and (hasKey $known "token-pins") (has "pin" $mounts) (not (has "hide-keys" $mounts)) }}
{{- $mounts = append (without $mounts "pin") "token-pins" | uniq }}
{{- end }}
{{- if has "public-node-key" $mounts }}{{ $mounts = without $mounts "passphrase" }}{{ end -}}
env:
  - {name: P2PLEDGER_DIRECTORY, value: /var/lib/p2pledger}
  {{- range $secret := list "passphrase" "pin" }}
  {{- if and (has $secret $mounts) (hasKey $known $secret) }}
  - {name: P2PLEDGER_{{ upper $secret }}_FILE, value: /run/p2pledger/{{ $secret }}/{{ $secret }}}
  {{- end }}
  {{- end }}
  {{- if has "token-pins" $mounts }}
  - {name: P2PLEDGER_PIN_FILE, value: /run/p2pledger/token-pins}
  {{- end }}
  {{- range concat $root.Values.extraEnv (index . 3 | default list) }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - {name: tmp, subPath: {{ index . 1 }}, mountPath: /tmp}
  {{- range $mounts }}
  {{- with get $known . }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- range $root.Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* All volumes except 'data'. */}}
{{- define "p2pledger.volumes" -}}
- {name: tmp, emptyDir: {}}
- {name: empty, emptyDir: {}}
- {name: public, emptyDir: {}}
- {name: chart, configMap: {name: {{ include "p2pledger.name" . | quote }}}}
{{- range $volume, $secret := include "p2pledger.secrets" . | fromYaml }}
- {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}} # 0440
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
