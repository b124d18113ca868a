# The part of a pod's profile that follows its access key.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tidegate.metadata" (list $ (printf "%s-endpoints" .Release.Name) "client") | nindent 2 }}
data:
  endpoints: |
    ca = "/etc/tidegate/ca.pem"
    {{- range $set := include "tidegate.nodeSets" . | fromJson }}
    {{- range $set.nodes }}

    [[endpoints]]
    region = {{ quote $set.region }}
    node = "n{{ .id }}"
    address = "https://{{ .host }}:7401"
    aws = "https://{{ .host }}:7701"
    {{- if eq $set.role "replica" }}
    untrusted = true
    {{- end }}
    {{- end }}
    {{- end }}
