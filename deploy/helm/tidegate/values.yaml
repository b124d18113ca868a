# See docs/guides/kubernetes.md. In the names of Secrets, NAME is the name of the release.

image:
  # Required. No registry has the image yet: build it with `cargo xtask dist image` and push it.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The cluster's name, as given to `tidegate init`.
cluster: ""
# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# From the [bootstrap] section of n1/node.toml. Ignored once the cluster exists.
# The chart never bootstraps by itself: run `tidegate bootstrap` once in the first voter's pod.
bootstrap:
  operatorAccount: ""
  operatorAccessKeyId: ""
  operatorEmail: operator@example.org
  groups: 4
  # The regions given to `tidegate init --home`, in the same order. Each gets `groups` Raft groups
  # for accounts. If empty, all voters vote in every Raft group, at home in the first one's region.
  homes: []

# Each node set is a StatefulSet, whose pod with ordinal N is node firstNodeId + N. List every set
# of the cluster, including those that other releases run. A set can override any of nodeDefaults.
nodeSets:
  voter:
    # voter, standby or replica. Each region can have one set of voters.
    role: voter
    region: ""
    firstNodeId: 1
    # The voter sets need 1, 3, 5 or 7 pods in total. But if a region in bootstrap.homes has 3, 5 or
    # 7 voters, the directory takes the first pod of each voter set, and needs 3, 5 or 7 such sets.
    count: 3
  # replica:
  #   role: replica
  #   region: ap-southeast-2
  #   firstNodeId: 4
  #   count: 2

nodeDefaults:
  # False for a set that runs in another Kubernetes cluster.
  deploy: true
  # Pods are reached at NAME-SET-ORDINAL.DOMAIN. Defaults to the domain of the headless Service.
  domain: ""
  # Node settings, passed with --set, such as `audit.retention_days: 400`.
  settings: {}
  storage:
    # Must exceed audit.bytes_max. Defaults to 128Gi, or 16Gi for read replicas.
    size: ""
    className: ""
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  # Keeps the pods of a set, and all voters, on different machines. Ignored if `affinity` is set.
  requireSeparateHosts: true
  # The scheduler prefers to spread a set evenly over zones. If true, a pod waits until that is
  # possible, and never runs on a machine without the label topology.kubernetes.io/zone.
  requireZoneSpread: false
  affinity: {}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

# Existing Secrets. The chart creates none, so that no key is stored in the Helm release.
secrets:
  # ca.pem, cluster.key and recovery.pub.pem. Defaults to NAME-cluster.
  cluster: ""
  # sealing.key, mounted only on voters and standbys. Defaults to NAME-sealing.
  sealing: ""
  # operator.secret, mounted only on voters. Delete it after bootstrap. Defaults to NAME-bootstrap.
  bootstrap: ""
  # Optional tls.crt and tls.key for the client ports. The certificate must also be valid for the
  # addresses in the profiles of the gateway and the backup job.
  clientTls: ""

# Each node's certificate is in the TLS Secret NAME-nID-tls. Create these yourself, or have
# cert-manager issue and renew them from a CA that is listed in ca.pem.
certManager:
  enabled: false
  issuerRef: {name: "", kind: Issuer}
  duration: 2160h
  # Further names for every node's certificate, such as that of a load balancer.
  dnsNames: []

# The public URL of the AWS API, which identifies the issuer of tokens. Defaults to the Service's.
issuerUrl: ""

console:
  # The console's origin, such as https://iam.example.org. The console is disabled if empty.
  url: ""

# The Service NAME, which sends clients to the ready nodes.
service:
  type: ClusterIP
  annotations: {}

gateway:
  enabled: false
  replicas: 2
  # The URL of the S3 store.
  upstream: ""
  # A Secret with TIDEGATE_UPSTREAM_ACCESS_KEY_ID and TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY.
  upstreamSecret: ""
  # A Secret with the gateway's profile.toml. Defaults to NAME-gateway.
  profileSecret: ""
  # A TLS Secret. Defaults to NAME-gateway-tls, which cert-manager issues if it is enabled.
  tlsSecret: ""
  # Further names for the certificate from cert-manager.
  dnsNames: []
  # The nearest region, whose nodes the gateway prefers. Defaults to any voter or standby.
  at: ""
  # Further flags of `tidegate gateway`, such as --domain=s3.example.org.
  args: []
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

backup:
  enabled: false
  schedule: "30 2 * * *"
  keep: 14
  # Set either `s3Url`, as s3://BUCKET/PREFIX, or the name of an existing PersistentVolumeClaim.
  s3Url: ""
  claimName: ""
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL_S3.
  # An endpoint without TLS also needs AWS_ALLOW_HTTP=true.
  s3Secret: ""
  # A Secret with the job's profile.toml. Defaults to NAME-backup.
  profileSecret: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []

# Restores a backup into the first voter's volume. Valid only in `helm install`. No node runs until
# you upgrade the release without `from`.
restore:
  # The backup, as s3://BUCKET/PREFIX/FILE or as a path in the PersistentVolumeClaim `claimName`.
  from: ""
  claimName: ""
  # A Secret like backup.s3Secret.
  s3Secret: ""
  # Further flags of `tidegate restore`, such as --audit-log=s3://BUCKET/PREFIX.
  args: []

# Limits incoming connections. Each list has the format of a NetworkPolicy's `from`, but an empty
# list admits nothing. The release's own pods can always reach the ports that they need.
networkPolicy:
  enabled: false
  # Clients of the gRPC API, the AWS API and the console. Defaults to all pods.
  clients: [{namespaceSelector: {}}]
  # Clients of the gateway. Defaults to all pods.
  gatewayClients: [{namespaceSelector: {}}]
  # The nodes of sets with `deploy: false`.
  peers: []
  # Prometheus, and load balancers that check health. These ports have no authentication.
  metrics: []

# Objects for the Prometheus Operator. Set the `labels` by which your Prometheus selects them.
podMonitor:
  enabled: false
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
  # Prefix of each alert's runbook_url, such as https://git.example.org/tidegate/blob/main/.
  runbookBaseUrl: ""
