{{- with .Values.backup }}
{{- if .enabled }}
{{- $name := printf "%s-backup" $.Release.Name }}
{{- if eq (empty .s3Url) (empty .claimName) }}
  {{- fail "set exactly one of backup.s3Url and backup.claimName" }}
{{- end }}
{{- if and .s3Url (not (hasPrefix "s3://" .s3Url)) }}
  {{- fail "backup.s3Url must start with s3://" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "tidegate.metadata" (list $ $name "backup") | nindent 2 }}
spec:
  schedule: {{ quote .schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      {{- if .claimName }}
      # A volume that hangs would block all later jobs. A transfer to S3 ends when it stalls.
      activeDeadlineSeconds: 21600
      {{- end }}
      template:
        metadata:
          labels:
            {{- include "tidegate.selector" (list $ "backup") | nindent 12 }}
        spec:
          {{- include "tidegate.pod" (list $ .) | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "tidegate.container" (list $ .) | nindent 14 }}
              args:
                - backup
                - create
                - --profile=/etc/tidegate/profile.toml
                - {{ printf "--to=%s" (default "/backups/tidegate" .s3Url) | quote }}
                - --keep={{ int .keep }}
              {{- with .s3Secret }}
              envFrom:
                - secretRef: {name: {{ . }}}
              {{- end }}
              volumeMounts:
                - {name: profile, mountPath: /etc/tidegate, readOnly: true}
                - {name: tmp, mountPath: /tmp}
                {{- if .claimName }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            {{- include "tidegate.profileVolume" (list $ (default $name .profileSecret)) | nindent 12 }}
            {{- with .claimName }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ . }}}
            {{- end }}
{{- end }}
{{- end }}
