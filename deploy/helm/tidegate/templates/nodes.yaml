{{- $voters := include "tidegate.voters" . | fromJson }}
{{- range $setName, $set := include "tidegate.nodeSets" . | fromJson }}
{{- if $set.deploy }}
{{- $name := printf "%s-%s" $.Release.Name $setName }}
{{- $settings := include "tidegate.settings" (list $ $set (first $set.nodes)) }}
{{- $isVoter := eq $set.role "voter" }}
{{- /* True if the set's voters share a quorum with another StatefulSet of this release. */}}
{{- $sharesQuorum := and $isVoter (gt (len $voters.localSets) 1) }}
{{- /* True if only the first pod votes in the directory, so the pods cannot share node.toml. */}}
{{- $hasPodFiles := and $isVoter (not (has (last $set.nodes).id $voters.directory)) }}
{{- $env := $set.env }}
{{- if $hasPodFiles }}
  {{- $source := dict "fieldRef" (dict "fieldPath" "metadata.name") }}
  {{- $env = prepend $env (dict "name" "POD_NAME" "valueFrom" $source) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tidegate.metadata" (list $ $name "node") | nindent 2 }}
data:
  node.toml: |
    {{- $settings | nindent 4 }}
  {{- if $hasPodFiles }}
  # Each node reads its pod's file. `tidegate bootstrap` and the restore job read node.toml.
  {{- range $ordinal, $node := $set.nodes }}
  {{ $name }}-{{ $ordinal }}.toml: |
    {{- include "tidegate.settings" (list $ $set $node) | nindent 4 }}
  {{- end }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "tidegate.metadata" (list $ $name "node") | nindent 2 }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ empty $.Values.restore.from | ternary (int $set.count) 0 }}
  # No pod becomes ready before bootstrap, which needs them all. Updates still go one at a time.
  podManagementPolicy: Parallel
  {{- if $sharesQuorum }}
  # Kubernetes would update all voter sets at the same time, which would lose the quorum.
  # The null clears the default of an existing set, which is invalid with OnDelete.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- end }}
  selector:
    matchLabels: &labels
      {{- include "tidegate.selector" (list $ "node") | nindent 6 }}
      tidegate/node-set: {{ $setName }}
  template:
    metadata:
      labels: *labels
      annotations:
        checksum/settings: {{ sha256sum $settings }}
        {{- with $set.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "tidegate.pod" (list $ $set) | nindent 6 }}
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ $set.requireZoneSpread | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector: {matchLabels: *labels}
      {{- if $set.affinity }}
      affinity: {{ toJson $set.affinity }}
      {{- else if $set.requireSeparateHosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              {{- if $sharesQuorum }}
              labelSelector:
                {{- include "tidegate.setsSelector" (list $ $voters.localSets) | nindent 16 }}
              {{- else }}
              labelSelector: {matchLabels: *labels}
              {{- end }}
      {{- end }}
      containers:
        - name: node
          {{- include "tidegate.container" (list $ $set) | nindent 10 }}
          args:
            - node
            - --config=/etc/tidegate/{{ $hasPodFiles | ternary "$(POD_NAME)" "node" }}.toml
            {{- range $key, $value := $set.settings }}
            - {{ printf "--set=%s=%s" $key (include "tidegate.settingText" $value) | quote }}
            {{- end }}
          env: {{ toJson $env }}
          ports:
            - {name: grpc, containerPort: 7401}
            - {name: peer, containerPort: 7501}
            - {name: metrics, containerPort: 7601}
            - {name: aws, containerPort: 7701}
            {{- if $.Values.console.url }}
            - {name: console, containerPort: 7801}
            {{- end }}
          # A rolling update and the disruption budget wait until a restarted voter votes again.
          # A restart would not help it catch up, so this probe practically never gives up.
          startupProbe:
            httpGet: {path: "/readyz?voter", port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          # A running node keeps serving decisions while the cluster has no quorum.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- if and $isVoter (ge (len $voters.directory) 3) }}
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/tidegate, health, "127.0.0.1:7601", --check=safe-to-stop, --wait=60s]
          {{- end }}
          volumeMounts:
            - {name: config, mountPath: /etc/tidegate, readOnly: true}
            - {name: data, mountPath: /var/lib/tidegate}
            - {name: tmp, mountPath: /tmp}
            {{- with $set.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- include "tidegate.configVolume" (list $ $name $set) | nindent 8 }}
        {{- with $set.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "tidegate.claim" $set | nindent 8 }}
{{- /* All voters share the first set's budget. One budget per set would let a quorum stop. */}}
{{- if or (not $isVoter) (eq $setName (first $voters.localSets)) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tidegate.metadata" (list $ $name "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    {{- if $sharesQuorum }}
    {{- include "tidegate.setsSelector" (list $ $voters.localSets) | nindent 4 }}
    {{- else }}
    matchLabels:
      {{- include "tidegate.selector" (list $ "node") | nindent 6 }}
      tidegate/node-set: {{ $setName }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
