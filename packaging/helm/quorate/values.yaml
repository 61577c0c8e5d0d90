# docs/kubernetes.md explains these values, and values.schema.json checks them.

# Identifies the cluster in its namespace, and cannot change. By default the name of the release.
instance: ""
# Objects are named INSTANCE-quorate. These replace the second part or all of that, except in the ConfigMap's name. They cannot
# change after the installation.
nameOverride: ""
fullnameOverride: ""
# For all objects except the claims. Pods get only the labels.
commonLabels: {}
commonAnnotations: {}

image:
  # Required. Either image works.
  repository: ""
  # By default the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The nodes 1 to `replicas`.
controllers:
  # 1, 3 or 5.
  replicas: 3
  # With false they are dedicated controllers, and the brokers are in pools.
  broker: true

# Further brokers, a StatefulSet for each name. A pool, and `controllers` too, may have its own config, rack, resources, storage,
# nodeSelector, tolerations and affinity. Its keys replace the common ones.
pools: {}
#  brokers:
#    replicas: 3
#    firstNodeId: 100

# The default for new topics, and the factor of the internal ones.
replicationFactor: 3
# It applies at the first installation. Afterwards it is a dynamic config of the cluster.
minInSyncReplicas: 2

# Further keys of server.properties. They are visible in a ConfigMap: refer to secrets with ${env:NAME} or ${dir:PATH:FILE}.
config: {}

# raftrs, openraft or etcd. It must be the backend of the cluster: 'quorate consensus switch' changes that.
consensus: raftrs
etcd:
  endpoints: []
  # Required with endpoints. Every installation with new volumes needs a new prefix.
  prefix: ""
  # A Secret with ca.crt. With clientCertificate it also has tls.crt and tls.key.
  tlsSecret: ""
  clientCertificate: false
  # A Secret with username and password.
  loginSecret: ""

security:
  # With false, everyone who reaches a port can read and change all data. It cannot change after the installation.
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt: the one certificate of all nodes.
  tlsSecret: ""
  # Instead of tlsSecret: an issuer of cert-manager, such as {name: quorate-ca, kind: Issuer}.
  issuerRef: {}
  # The subject of that certificate, which is a super user. By default CN= and the name of the cluster's Service.
  subject: ""
  # Further super users, such as User:admin.
  superUsers: []
  # A Secret whose key `users` has the first SCRAM users, in the format of quorate.first.users.file.
  firstUsersSecret: ""

# Access from outside of Kubernetes, with a Service for each broker and one to bootstrap.
external:
  # "", NodePort or LoadBalancer.
  type: ""
  # The host that brokers advertise. {id} stands for the node id, and is required with LoadBalancer.
  host: ""
  # With NodePort, clients bootstrap at this port, and a broker has this port plus its id.
  nodePort: 30000
  # For the Services. {id} in a value stands for the node id, or for "bootstrap".
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # A Secret with tls.crt and tls.key, if outside clients get another certificate.
  tlsSecret: ""

# Set no CPU limit: a broker that is throttled for 1.5 s is fenced. The CPU request is the number of network threads.
resources:
  requests:
    cpu: "1"
    memory: 2Gi

storage:
  size: 20Gi
  # By default the cluster's default class.
  className: ""

# By default a broker's rack is the label topology.kubernetes.io/zone of its pod.
rack: ""
# With DoNotSchedule a pod waits rather than unbalance the hosts or zones, and runs only on hosts that have a zone.
spread: ScheduleAnyway
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# An existing ServiceAccount for all pods, such as one with a role for the bucket of tiered storage.
serviceAccountName: ""
# These two also apply to the pods of Jobs.
podAnnotations: {}
podLabels: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# A stopping broker waits for all but 30 s of this time while another replica of its partitions is missing.
terminationGracePeriodSeconds: 180
# A restarted pod has a new address, so the next broker stops only when clients have forgotten the old one.
dnsCacheSeconds: 30
readinessProbe:
  exec:
    command: [quorate, health, --caught-up]
  periodSeconds: 2
  timeoutSeconds: 5

upgrade:
  # Refuses an upgrade while a restart would stop partitions or the quorum. Set false for a repair.
  canStop: true
  # With false, a scale-down is refused while its brokers have replicas.
  drain: true
  # The rate of a drain for each broker, in bytes per second. 0 is no limit.
  throttle: 0
  # Keeps `helm rollback` possible until you run 'quorate feature upgrade'.
  holdMetadataVersion: true

jobs:
  # With false, nothing checks the configuration, drains brokers or removes voters.
  enabled: true
  resources:
    requests:
      cpu: 50m
      memory: 64Mi

recovery:
  # Restarts the controllers, and each pool with a stopped node, with --recovery and access to etcd. The Jobs check only the configuration.
  enabled: false
  # Node ids. A new pod of such a node waits without starting it, so that `kubectl exec` can work on its volume.
  # It implies upgrade.canStop=false.
  stopped: []

console:
  enabled: false

networkPolicy:
  # Closes the ports of controllers and replication to other pods.
  enabled: true

monitoring:
  podMonitor: false
  # A Secret with username and password of a user with Describe on the cluster. A secured cluster requires it.
  loginSecret: ""
  # The text of alert rules: --set-file monitoring.alerts=packaging/monitoring/alerts.yml
  alerts: ""
  # For the PodMonitor and the PrometheusRule, so that your Prometheus selects them.
  labels: {}
  # For the PodMonitor. They follow the chart's own, which set job and instance: [{targetLabel: env, replacement: prod}]
  relabelings: []
  metricRelabelings: []

clusterDomain: cluster.local
