{{- with .Values.gateway }}
{{- if .enabled }}
{{- $name := printf "%s-gateway" $.Release.Name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "tidegate.metadata" (list $ $name "gateway") | nindent 2 }}
spec:
  replicas: {{ int .replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels: &labels
      {{- include "tidegate.selector" (list $ "gateway") | nindent 6 }}
  template:
    metadata:
      labels: *labels
      annotations: {{ toJson .podAnnotations }}
    spec:
      {{- include "tidegate.pod" (list $ .) | nindent 6 }}
      # The shutdown delay, plus the 25 seconds that requests get to finish.
      terminationGracePeriodSeconds: 40
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: *labels}
      # Not a second constraint, which the scheduler would ignore on machines without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: *labels}
      containers:
        - name: gateway
          {{- include "tidegate.container" (list $ .) | nindent 10 }}
          args:
            - gateway
            - --profile=/etc/tidegate/profile.toml
            - {{ printf "--upstream=%s" (required "gateway.upstream is required" .upstream) | quote }}
            - --listen=[::]:7480
            - --admin-listen=[::]:7490
            - --tls-cert=/etc/tidegate-tls/tls.crt
            - --tls-key=/etc/tidegate-tls/tls.key
            - --shutdown-delay=5s
            {{- with .at }}
            - --at={{ . }}
            {{- end }}
            {{- with .args }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .upstreamSecret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: https, containerPort: 7480}
            - {name: metrics, containerPort: 7490}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: profile, mountPath: /etc/tidegate, readOnly: true}
            - {name: tls, mountPath: /etc/tidegate-tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- with .extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ include "tidegate.gatewayTlsSecret" $ }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- include "tidegate.profileVolume" (list $ (default $name .profileSecret)) | nindent 8 }}
        {{- with .extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tidegate.metadata" (list $ $name "gateway") | nindent 2 }}
  annotations: {{ toJson .service.annotations }}
spec:
  type: {{ .service.type }}
  selector:
    {{- include "tidegate.selector" (list $ "gateway") | nindent 4 }}
  ports:
    - {name: https, port: 443, targetPort: https}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tidegate.metadata" (list $ $name "gateway") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tidegate.selector" (list $ "gateway") | nindent 6 }}
{{- end }}
{{- end }}
