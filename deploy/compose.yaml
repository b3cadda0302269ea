# A whole cluster on one machine: one coordinator, three nodes, and a gateway with the dashboard at http://localhost:8080.
#   make image
#   docker compose -f deploy/compose.yaml up
# The network of the containers is trusted: connections are not encrypted. Only this machine reaches port 8080.
# Other containers in this file use http://g1:8080, or Redis's protocol at g1:6379.
name: kring

x-member: &member
  image: localhost/kring:dev
  environment: {KRING_INSECURE: "true", KRING_DATA: /data, KRING_JOIN: "c1:7102"}
  read_only: true
  restart: unless-stopped
  stop_grace_period: 30s

x-node: &node
  <<: *member
  command: [node, --listen=0.0.0.0:7200, --gossip=0.0.0.0:7202]

services:
  c1:
    <<: *member
    hostname: c1
    command: [coordinator, --bootstrap-coordinators=1, --listen=0.0.0.0:7100, --raft=0.0.0.0:7101, --gossip=0.0.0.0:7102]
    volumes: ["c1:/data"]
  n1:
    <<: *node
    hostname: n1
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    volumes: ["n3:/data"]
  g1:
    <<: *member
    hostname: g1
    command: [gateway, --http=0.0.0.0:8080, --gossip=0.0.0.0:7302, --allow-host=g1, --redis=0.0.0.0:6379]
    ports: ["127.0.0.1:8080:8080"] # for redis-cli on this machine, add "127.0.0.1:6379:6379"

volumes: {c1: {}, n1: {}, n2: {}, n3: {}}
