name: rolling-restart
about: Every node is stopped and started, one after the other, each once the cluster is healthy again.
cluster: {coordinators: 3, nodes: 3, gateways: 2}
load: {workload: a, keys: 20000, value_size: 1024, rate: 300}
duration: 60s
events:
  15s: rolling restart
