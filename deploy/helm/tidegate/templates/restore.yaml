{{- with .Values.restore }}
{{- if .from }}
{{- if not $.Release.IsInstall }}
  {{- fail "restore.from stops all nodes, so it is valid only in `helm install`" }}
{{- end }}
{{- if eq (hasPrefix "s3://" .from) (not (empty .claimName)) }}
  {{- fail "restore.from must be either an s3:// URL or a path in restore.claimName" }}
{{- end }}
{{- $restore := . }}
{{- $voters := include "tidegate.voters" $ | fromJson }}
{{- range $setName, $set := include "tidegate.nodeSets" $ | fromJson }}
{{- if and (eq $setName (first $voters.sets)) $set.deploy }}
{{- $name := printf "%s-%s" $.Release.Name $setName }}
# The StatefulSet gives this claim to its first pod, because of its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "tidegate.metadata" (list $ (printf "data-%s-0" $name) "node") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "tidegate.claim" $set | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tidegate.metadata" (list $ (printf "%s-restore" $.Release.Name) "restore") | nindent 2 }}
spec:
  # A restore needs an empty volume, and a failed attempt may have written to it.
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "tidegate.selector" (list $ "restore") | nindent 8 }}
    spec:
      {{- include "tidegate.pod" (list $ $set) | nindent 6 }}
      # The volume is created where this pod runs.
      affinity: {{ toJson $set.affinity }}
      # The host name determines the node's ID and addresses.
      hostname: {{ $name }}-0
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "tidegate.container" (list $ $set) | nindent 10 }}
          args:
            - restore
            - --config=/etc/tidegate/node.toml
            - {{ printf "%s%s" (empty $restore.claimName | ternary "" "/backups/") $restore.from | quote }}
            {{- with $restore.args }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- $env := $set.env }}
          {{- range $key, $value := $set.settings }}
            {{- $variable := printf "TIDEGATE_NODE_%s" (upper $key | replace "." "__") }}
            {{- $env = append $env (dict "name" $variable "value" (include "tidegate.settingText" $value)) }}
          {{- end }}
          env: {{ toJson $env }}
          {{- with $restore.s3Secret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          volumeMounts:
            - {name: config, mountPath: /etc/tidegate, readOnly: true}
            - {name: data, mountPath: /var/lib/tidegate}
            - {name: tmp, mountPath: /tmp}
            {{- if $restore.claimName }}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- end }}
            {{- with $set.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        {{- with $restore.claimName }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ . }}, readOnly: true}
        {{- end }}
        {{- include "tidegate.configVolume" (list $ $name $set) | nindent 8 }}
        {{- with $set.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
