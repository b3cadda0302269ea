# The messages of requests, of replication and of the partition map also marshal without reflection, and their byte fields alias the
# received frame: streams spend their CPU time here. These files may import only each other.
version: v2
inputs:
  - directory: .
    paths: [kring/v1/backup.proto, kring/v1/data.proto, kring/v1/feed.proto, kring/v1/peer.proto, kring/v1/relay.proto, kring/v1/ring.proto, kring/v1/error.proto]
plugins:
  - local: ../bin/tools/protoc-gen-go-vtproto
    out: .
    opt:
      - paths=source_relative
      - features=marshal+unmarshal_unsafe+size
