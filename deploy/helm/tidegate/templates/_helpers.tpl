{{/* The labels that select a component's pods. Takes (list $ COMPONENT). */}}
{{- define "tidegate.selector" -}}
app.kubernetes.io/name: tidegate
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object. Takes (list $ NAME COMPONENT). */}}
{{- define "tidegate.metadata" -}}
{{- $ := first . -}}
name: {{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "tidegate.selector" (list $ (last .)) | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/*
The validated node sets as JSON, by name. Each has its defaults, and `nodes`: a list of the ID and
host name of each pod.
*/}}
{{- define "tidegate.nodeSets" -}}
{{- $sets := dict }}
{{- $owners := dict }}
{{- $domain := printf "%s-nodes.%s.svc.%s" .Release.Name .Release.Namespace .Values.clusterDomain }}
{{- range $name, $values := .Values.nodeSets }}
  {{- $set := mergeOverwrite (deepCopy $.Values.nodeDefaults) $values }}
  {{- if not (has $set.role (list "voter" "standby" "replica")) }}
    {{- fail (printf "nodeSets.%s.role must be voter, standby or replica" $name) }}
  {{- end }}
  {{- $_ := required (printf "nodeSets.%s.region is required" $name) $set.region }}
  {{- if or (lt (int $set.firstNodeId) 1) (lt (int $set.count) 1) }}
    {{- fail (printf "nodeSets.%s needs a firstNodeId and a count of at least 1" $name) }}
  {{- end }}
  {{- $_ := set $set "domain" (default $domain $set.domain) }}
  {{- $nodes := list }}
  {{- range $ordinal := until (int $set.count) }}
    {{- $id := toString (add $set.firstNodeId $ordinal) }}
    {{- with get $owners $id }}
      {{- fail (printf "node ID %s is in both nodeSets.%s and nodeSets.%s" $id . $name) }}
    {{- end }}
    {{- $_ := set $owners $id $name }}
    {{- $host := printf "%s-%s-%d.%s" $.Release.Name $name $ordinal $set.domain }}
    {{- $nodes = append $nodes (dict "id" $id "host" $host) }}
  {{- end }}
  {{- $_ := set $sets $name (set $set "nodes" $nodes) }}
{{- end }}
{{- toJson $sets }}
{{- end }}

{{- define "tidegate.clusterSecret" -}}
{{ .Values.secrets.cluster | default (printf "%s-cluster" .Release.Name) }}
{{- end }}

{{- define "tidegate.gatewayTlsSecret" -}}
{{ .Values.gateway.tlsSecret | default (printf "%s-gateway-tls" .Release.Name) }}
{{- end }}

{{/* The pod fields that all components share. Takes (list $ COMPONENT_VALUES). */}}
{{- define "tidegate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson (first .).Values.image.pullSecrets }}
nodeSelector: {{ toJson (last .).nodeSelector }}
tolerations: {{ toJson (last .).tolerations }}
{{- end }}

{{/* The container fields that all components share. Takes (list $ COMPONENT_VALUES). */}}
{{- define "tidegate.container" -}}
{{- $ := first . }}
{{- $repository := required "image.repository is required" $.Values.image.repository -}}
image: {{ printf "%s:%s" $repository (default $.Chart.AppVersion $.Values.image.tag) | quote }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
resources: {{ toJson (last .).resources }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* A volume with a client's profile and the CA, but no cluster key. Takes (list $ SECRET). */}}
{{- define "tidegate.profileVolume" -}}
- name: profile
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ last . }}
          items: [{key: profile.toml, path: profile.toml}]
      - secret:
          name: {{ include "tidegate.clusterSecret" (first .) }}
          items: [{key: ca.pem, path: ca.pem}]
{{- end }}

{{/* A volume with a set's node.toml, keys and certificates. Takes (list $ NAME SET). */}}
{{- define "tidegate.configVolume" -}}
{{- $ := first . }}
{{- $name := index . 1 }}
{{- $set := last . -}}
- name: config
  projected:
    defaultMode: 0440
    sources:
      - configMap: {name: {{ $name }}}
      - secret:
          name: {{ include "tidegate.clusterSecret" $ }}
          items:
            - {key: ca.pem, path: ca.pem}
            - {key: cluster.key, path: cluster.key}
            - {key: recovery.pub.pem, path: recovery.pub.pem}
      {{- if ne $set.role "replica" }}
      - secret:
          name: {{ $.Values.secrets.sealing | default (printf "%s-sealing" $.Release.Name) }}
          items: [{key: sealing.key, path: sealing.key}]
      {{- end }}
      {{- if eq $set.role "voter" }}
      - secret:
          name: {{ $.Values.secrets.bootstrap | default (printf "%s-bootstrap" $.Release.Name) }}
          items: [{key: operator.secret, path: operator.secret}]
          optional: true
      {{- end }}
      {{- with $.Values.secrets.clientTls }}
      - secret:
          name: {{ . }}
          items: [{key: tls.crt, path: client.pem}, {key: tls.key, path: client.key}]
      {{- end }}
      {{- range $set.nodes }}
      - secret:
          name: {{ $.Release.Name }}-n{{ .id }}-tls
          items: [{key: tls.crt, path: n{{ .id }}.pem}, {key: tls.key, path: n{{ .id }}.key}]
      {{- end }}
{{- end }}

{{/* The spec of a node's PersistentVolumeClaim. Takes the node's set. */}}
{{- define "tidegate.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storage.className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .storage.size | default (eq .role "replica" | ternary "16Gi" "128Gi") }}
{{- end }}

{{/* The text of a node setting, as a flag or an environment variable gives it. */}}
{{- define "tidegate.settingText" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/*
A node's settings file. Takes (list $ SET NODE). The files of a set differ only in the [bootstrap]
section, which only the directory's voters may have.
*/}}
{{- define "tidegate.settings" -}}
{{- $ := first . }}
{{- $set := index . 1 }}
{{- $voters := include "tidegate.voters" $ | fromJson -}}
cluster = {{ required "cluster is required" $.Values.cluster | quote }}
node_from_hostname = { offset = {{ int $set.firstNodeId }} }
region = {{ quote $set.region }}
data = "/var/lib/tidegate/data"
cluster_key = "/etc/tidegate/cluster.key"
recovery_key = "/etc/tidegate/recovery.pub.pem"
{{- if ne $set.role "replica" }}
sealing_key = "/etc/tidegate/sealing.key"
{{- end }}
{{- if eq $set.role "standby" }}
standby = true
{{- end }}

[listen]
grpc = "[::]:7401"
peer = "[::]:7501"
metrics = "[::]:7601"
aws = "[::]:7701"
advertised_grpc = "{hostname}.{{ $set.domain }}:7401"
advertised_peer = "{hostname}.{{ $set.domain }}:7501"
{{- with $.Values.console.url }}
console = "[::]:7801"

[console]
url = {{ quote . }}
{{- end }}

[tls]
ca = "/etc/tidegate/ca.pem"
certificate = "/etc/tidegate/n{node}.pem"
key = "/etc/tidegate/n{node}.key"
{{- if $.Values.secrets.clientTls }}
client_certificate = "/etc/tidegate/client.pem"
client_key = "/etc/tidegate/client.key"
{{- end }}

[federation]
{{- $service := printf "https://%s.%s.svc:7701" $.Release.Name $.Release.Namespace }}
issuer_url = {{ default $service $.Values.issuerUrl | quote }}

[audit]
keep = {{ eq $set.role "replica" | ternary "window" "full" | quote }}
{{- if has (last .).id $voters.directory }}
{{- with $.Values.bootstrap }}

[bootstrap]
groups = {{ int .groups }}
voters = [{{ join ", " $voters.directory }}]
{{- with $voters.homes }}
homes = [{{ range $index, $ids := . }}{{ if $index }}, {{ end }}[{{ join ", " $ids }}]{{ end }}]
{{- end }}
{{- if not (and (kindIs "string" .operatorAccount) (regexMatch "^[0-9]{12}$" (toString .operatorAccount))) }}
  {{- fail "bootstrap.operatorAccount must be a quoted 12-digit account ID" }}
{{- end }}
operator_account = {{ quote .operatorAccount }}
operator_email = {{ quote .operatorEmail }}
operator_access_key_id = {{ required "bootstrap.operatorAccessKeyId is required" .operatorAccessKeyId | quote }}
operator_secret_file = "/etc/tidegate/operator.secret"
{{- end }}
{{- end }}
{{- /* Bootstrap registers the voters' peers. Other nodes must not trust a read replica. */}}
{{- range $peers := include "tidegate.nodeSets" $ | fromJson }}
{{- range or (eq $set.role "voter") (ne $peers.role "replica") | ternary $peers.nodes list }}

[[peers]]
node = {{ .id }}
region = {{ quote $peers.region }}
address = "{{ .host }}:7501"
grpc = "{{ .host }}:7401"
{{- if eq $peers.role "replica" }}
untrusted = true
{{- end }}
{{- end }}
{{- end }}
{{- end }}
