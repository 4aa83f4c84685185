# Install one release per namespace. docs/operations/kubernetes.md describes the operator's tasks.

image:
  repository: trizone
  # The default is the chart's version.
  tag: ""
  # Always, IfNotPresent or Never. The default is that of Kubernetes.
  pullPolicy: ""
  # The names of Secrets with credentials for the registry.
  pullSecrets: []

# A preset for kind, minikube and other clusters of one machine. It ignores `zones`, requests little CPU and memory, and
# keeps the archive on an ordinary volume. The data does not survive the loss of that machine.
singleMachine: false

# The zone of each availability zone (AZ). To list the zones of your machines, run:
#   kubectl get nodes --label-columns topology.kubernetes.io/zone
zones: {a: zone-a, b: zone-b, c: zone-c}

node:
  # The number of storage nodes in each AZ. Each AZ holds one full copy of the data.
  replicas: {a: 1, b: 1, c: 1}
  # The default requests 1 CPU and 2Gi, and has a limit of 2Gi. Here and below, `resources` replaces the whole default.
  resources: {}
  # The volume of each node. Kubernetes does not allow an upgrade to change these values.
  storage: {size: 20Gi, className: ""}
  # The name of a founding node that has lost its volume, such as node-a-0. It is rebuilt from the other nodes.
  rebuild: ""

router:
  replicas: {a: 1, b: 1, c: 1}
  # The default requests 0.4 CPU and 512Mi, and has a limit of 1Gi.
  resources: {}
  # For an IAM role. Name an existing account, or let the chart create one, which is named `router` by default.
  serviceAccount: {create: false, name: "", annotations: {}}

# The Service `trizone`, which clients connect to.
service:
  type: ClusterIP
  annotations: {}

# Where backups, exports and imports are stored. They are refused until you enable the volume or set an S3 URL.
archive:
  # A ReadWriteMany volume that all zones can mount. `helm uninstall` keeps it.
  volume: {enabled: false, size: 100Gi, className: ""}
  s3:
    # s3://bucket/prefix
    url: ""
    # The URL of the S3 server, such as https://s3.us-east-1.amazonaws.com
    endpoint: ""
    region: us-east-1
    # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without it, the routers use the remaining
    # sources of the AWS credential chain.
    credentialsSecret: ""

security:
  # HTTPS, mutual TLS between the processes, checked signatures, enforced policies and encryption at rest.
  enabled: false
  # Whether cert-manager issues and renews the certificates. `auto` uses it if it is installed.
  certManager: auto
  # More DNS names and IP addresses for the routers' certificate, such as the name of a load balancer.
  hosts: []
  clusterDomain: cluster.local

# One DAX cache node in each AZ, behind the Service `trizone-dax`.
dax:
  enabled: false
  # The default requests 0.4 CPU and 1Gi, and has a limit of 1Gi.
  resources: {}

# A PodMonitor and a PrometheusRule for the Prometheus Operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects them, such as `release: kube-prometheus-stack`.
  labels: {}

# These apply to all pods.
nodeSelector: {}
tolerations: []

# The contents of cluster.yaml, except for the lists of processes (docs/reference/settings.md). They are stored in a
# ConfigMap. `partitions` and `account_id` cannot be changed after the installation.
settings:
  cluster: {name: trizone}
  partitions: {count: 6, replicas: 3, leaders: spread}
  durability: sync
  logging: {level: info}
