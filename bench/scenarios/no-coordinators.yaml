name: no-coordinators
about: All coordinators are stopped for 45 seconds; reads and writes continue without them.
cluster: {coordinators: 3, nodes: 3, gateways: 2}
load: {workload: a, keys: 20000, value_size: 1024, rate: 300}
duration: 90s
events:
  15s: stop coordinators
  60s: start coordinators
