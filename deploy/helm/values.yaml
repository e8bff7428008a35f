# One institution's node and its services. docs/operating/kubernetes.md has the steps.

image:
  repository: localhost/p2pledger # Built from deploy/Containerfile.
  tag: "" # By default the chart's appVersion. The chart's scripts need the same release.
  pullPolicy: IfNotPresent
imagePullSecrets: []

# As for 'p2pledger node init'. Only the address and the region can change once the keys exist.
institution:
  name: ""
  kind: validator # Or regulator, or reader.
  roles: []
  registers: []
  region: ""
  address: "" # HOST:PORT at which the other members reach a validator.

# Without a network file, the pod only creates the keys and the card.
network:
  file: "" # --set-file network.file=network.json
  genesisHash: ""

# Stops the node and its services, and leaves the container 'admin' for 'node restore', 'node rekey' and the like.
maintenance: false

# The names of existing Secrets.
secrets:
  memberKey: "" # Key 'member.json': a member key to use instead of a new one.
  passphrase: "" # Key 'passphrase': encrypts the new keys, and opens them.
  pin: "" # Key 'pin': the PIN of a hardware module.
  tokenPins: "" # One key for each token's label. It replaces 'pin' in the containers that have the member key.

# The node and each service also take 'env', a list of variables, and all services take 'args', a list of options.
# Each 'service' also takes labels, port, nodePort, and these fields of a Service: clusterIP, externalIPs,
# externalTrafficPolicy, internalTrafficPolicy, ipFamilies, ipFamilyPolicy, loadBalancerClass, loadBalancerIP,
# loadBalancerSourceRanges, allocateLoadBalancerNodePorts and sessionAffinity.
node:
  settings: # Those of config.json (docs/operating/node.md#settings), which is written anew at each start.
    index: true # Web, FIX and export need it.
  service: {type: ClusterIP, annotations: {}}
  resources:
    requests: {cpu: "2", memory: 4Gi}
    limits: {memory: 4Gi}

web:
  enabled: false
  args: [] # Such as [--name=ledger.bank.example, --proxy=10.0.0.0/8].
  tlsSecret: "" # Holds tls.crt and tls.key, for HTTPS without an ingress.
  service: {type: ClusterIP, annotations: {}}
  resources: &service
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 1Gi}

fix:
  enabled: false
  secret: "" # Holds gateway.toml and the files that it names.
  service: {type: ClusterIP, annotations: {}}
  resources: *service

relay:
  enabled: false
  # The other ledgers, of which the institution is a member too. By name:
  #   cash: {member: Alpha, secret: cash}
  # The Secret holds that ledger's 'network.json', and the key on it as 'member.json'.
  ledgers: {}
  resources: *service

keeper:
  enabled: false
  address: "" # HOST:PORT for wallets, which is published on the ledger.
  service: {type: ClusterIP, annotations: {}}
  resources: *service

mintette:
  enabled: false
  money: "" # Such as CNY@PBOC.
  service: {type: ClusterIP, annotations: {}}
  resources: *service

export:
  enabled: false
  tables: [all]
  out: "" # s3://BUCKET/PREFIX, or a folder on one of extraVolumes.
  resources: *service

persistence:
  size: 100Gi
  storageClass: "" # Every vote waits for this disk.
  existingClaim: "" # A claim to use instead of a new one. No other release may use it.

# The pods never call the Kubernetes API, and mount no token for it.
serviceAccount:
  create: false
  name: "" # By default the release's name if it is created, and otherwise the namespace's default.
  annotations: {} # Such as a cloud role for the export.

networkPolicy:
  enabled: true
  # Lists of NetworkPolicy peers for node, web, fix, keeper, mintette and metrics. An empty list admits nobody. Without
  # a list, anybody reaches an institution's service, and only the release's own pods reach any other port.
  from: {}
  egress: [] # NetworkPolicy rules. If there are any, the pods reach only these, DNS and each other.

disruptionBudget:
  enabled: true
  # By default 0 for a validator, since only its operator knows whether the network can spare it, 1 for a read-only
  # node, and under a third of a test network.
  maxUnavailable: null

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 7400
  runAsGroup: 7400
  fsGroup: 7400
  # Without birth times in the file system, a validator would take a key that was chowned again for a copy.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# For every container, such as a hardware module's library and its configuration.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {} # By default the pods of a release prefer different machines.
clusterDomain: cluster.local

# A whole network instead of one institution: see values-test-network.yaml.
testNetwork:
  enabled: false
  validators: 4
  rules: null # Of the genesis. By default the newest at the installation.
  parameters: {} # Of the genesis, such as block_interval_ms. The defaults are those of 'network genesis draft'.
  seed: "" # All keys follow from it. By default it is random; tools that only render the chart must set it.
  load:
    generators: 0 # At most one for each validator.
    args: [] # For 'p2pledger bench load'. Rates are per generator.
    deadlineSeconds: 3600
    resources:
      requests: {cpu: "1", memory: 1Gi}
      limits: {memory: 1Gi}
