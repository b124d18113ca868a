# An application with `tidegate agent` as a sidecar. Requires Kubernetes 1.29 or later.
# See docs/guides/agent.md.
#
# Replace the two images, and create the Secret from the agent's profile, in which `ca` is "ca.pem":
#
#     kubectl create secret generic shop-agent --from-file=profile.toml --from-file=ca.pem
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      securityContext:
        runAsNonRoot: true
        # Both containers and the socket get this group.
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: agent
          # Makes this a sidecar: it is ready before the application starts, and stops after it.
          restartPolicy: Always
          image: registry.example.com/tidegate:0.2.0
          args:
            - agent
            - --profile=/etc/tidegate/profile.toml
            # Every user can write to the root of an emptyDir, so the agent creates a subdirectory.
            - --listen=unix:/run/tidegate/agent/agent.sock
            - --socket-mode=660
            - --admin-listen=[::]:7490
            - --max-staleness=5m
          ports:
            - {name: agent-metrics, containerPort: 7490}
          startupProbe:
            httpGet: {path: /readyz, port: 7490}
            periodSeconds: 1
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: 7490}
          # Not /readyz: a restart discards the state that the agent decides on during an outage.
          livenessProbe:
            httpGet: {path: /healthz, port: 7490}
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            runAsUser: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: profile, mountPath: /etc/tidegate, readOnly: true}
            - {name: socket, mountPath: /run/tidegate}
      containers:
        - name: shop
          image: registry.example.com/shop:1.0.0
          env:
            - {name: TIDEGATE_AGENT, value: "unix:/run/tidegate/agent/agent.sock"}
          securityContext:
            runAsUser: 10002
          volumeMounts:
            # The application can connect to the socket, but cannot replace it.
            - {name: socket, mountPath: /run/tidegate, readOnly: true}
      volumes:
        - name: profile
          secret: {secretName: shop-agent, defaultMode: 0440}
        - name: socket
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
