# /etc/kring/kring.yaml: settings of every kring service on this machine. A key is a flag's name: `kring node --help`.
# docs/deploy.md shows how to create the .pem files. Change the addresses, the IDs and the zone on each machine.
log-format: json
join: [10.0.0.1:7102, 10.0.0.2:7102, 10.0.0.3:7102] # gossip addresses of the coordinators

# For commands such as `kring backup` and `kring restore`, with --config, and for the units kring-backup*:
addr: [https://10.0.0.1:8443, https://10.0.0.2:8443]
ca: /etc/kring/ca.pem
backup-target: /var/lib/kring-backup # mount another machine's disk here, or write s3://BUCKET/PREFIX

coordinator:
  id: c1
  identity: /etc/kring/coordinator.pem
  listen: 10.0.0.1:7100
  raft: 10.0.0.1:7101
  gossip: 10.0.0.1:7102
  bootstrap-coordinators: 3
  bootstrap-nodes: 3

node:
  id: n1
  identity: /etc/kring/node.pem
  zone: rack-1 # copies of a partition are spread over zones
  listen: 10.0.0.1:7200
  gossip: 10.0.0.1:7202

gateway:
  id: g1
  identity: /etc/kring/gateway.pem
  https: 10.0.0.1:8443
  gossip: 10.0.0.1:7302

backup:
  keep: 48
