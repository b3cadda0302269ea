name: failover
about: A node is killed and comes back; another is killed and does not, so that its copies are re-replicated elsewhere.
cluster: {coordinators: 3, nodes: 4, gateways: 2}
load: {workload: a, keys: 20000, value_size: 1024, rate: 300}
duration: 90s
events:
  15s: kill -9 n2
  30s: start n2
  45s: kill -9 n4
