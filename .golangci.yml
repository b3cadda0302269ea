version: "2"

run:
  build-tags: [sim]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false # one finding must not hide another

linters:
  default: none
  enable:
    - bodyclose       # HTTP bodies are closed
    - copyloopvar
    - depguard        # the import rule
    - durationcheck
    - errcheck
    - errorlint       # errors.Is and errors.As, never ==
    - forbidigo       # no clocks in pure packages, no sleeping tests
    - funlen
    - gocritic
    - govet
    - ineffassign
    - makezero
    - misspell
    - nilerr
    - nolintlint
    - reassign
    - revive
    - rowserrcheck
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars
    - wastedassign

  settings:
    # cmd → gateway | node | coordinator | bench → ring/client → ring, proto. The four components never import each other.
    depguard:
      rules:
        everywhere:
          deny:
            - {pkg: io/ioutil, desc: deprecated}
            - {pkg: log$, desc: use log/slog}
            - {pkg: github.com/pkg/errors, desc: use errors and fmt}
            - {pkg: github.com/gogo/protobuf, desc: use google.golang.org/protobuf}
            - {pkg: github.com/golang/protobuf, desc: use google.golang.org/protobuf}
            - {pkg: golang.org/x/exp, desc: use the standard library}
        no-test-libraries-in-code:
          files: ["!$test", "!**/storetest/**", "!**/statetest/**", "!**/testkit/**"]
          deny:
            - {pkg: github.com/stretchr/testify, desc: tests only}
            - {pkg: go.uber.org/goleak, desc: tests only}
            - {pkg: pgregory.net/rapid, desc: tests only}
        no-testkit-in-code:
          files: ["!$test", "!${base-path}/internal/testkit/**"]
          deny:
            - {pkg: github.com/kringdb/kring/internal/testkit, desc: tests only}
            - {pkg: github.com/kringdb/kring/bench/targettest, desc: tests only}
            - {pkg: github.com/kringdb/kring/cmd/internal/backup/target/s3test, desc: tests only}
            - {pkg: github.com/kringdb/kring/coordinator/state/statetest, desc: tests only}
            - {pkg: github.com/kringdb/kring/gateway/internal/web/webtest, desc: tests only}
            - {pkg: github.com/kringdb/kring/node/store/storetest, desc: tests only}
        only-coordinator-knows-gossip-and-raft:
          files: ["!${base-path}/coordinator/**", "!${base-path}/cmd/e2e/sim/**", "!**/testkit/memgossip/**"]
          deny:
            - {pkg: github.com/hashicorp, desc: gossip and raft stay behind package coordinator}
        only-cmd-sees-cmd:
          files: ["!${base-path}/cmd/**"]
          deny:
            - {pkg: github.com/kringdb/kring/cmd, desc: only cmd sees cmd}
        commands-are-alone:
          files: ["${base-path}/cmd/internal/commands/**", "${base-path}/cmd/internal/cli/**"]
          deny:
            - {pkg: github.com/kringdb/kring/cmd/internal/commands, desc: "only cmd/kring imports commands: what they share is in cmd/internal/cli"}
            - {pkg: github.com/kringdb/kring/cmd/internal/member, desc: only cmd/kring runs members}
            - {pkg: github.com/kringdb/kring/cmd/internal/local, desc: only cmd/kring runs members}
            - {pkg: github.com/kringdb/kring/gateway$, desc: only cmd/kring runs members}
            - {pkg: github.com/kringdb/kring/node, desc: only cmd/kring runs members}
        no-clitest-in-code:
          files: ["!$test"]
          deny:
            - {pkg: github.com/kringdb/kring/cmd/internal/cli/clitest, desc: tests only}
        only-the-lab-sees-bench:
          files: ["!$test", "!${base-path}/bench/**", "!${base-path}/cmd/internal/lab/**", "!${base-path}/cmd/kring-measure/**", "!${base-path}/cmd/internal/chaos/**", "!${base-path}/cmd/e2e/**"]
          deny:
            - {pkg: github.com/kringdb/kring/bench, desc: "only lab, kring-measure, chaos and tests import what measures and breaks Kring"}
        ring-is-pure:
          files: ["${base-path}/ring/*.go", "${base-path}/internal/cause/*.go", "${base-path}/internal/clusterlevel/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/internal/cause$
            - github.com/kringdb/kring/internal/clusterlevel$
          deny:
            - {pkg: github.com/kringdb/kring, desc: package ring imports only constants of ours}
            - {pkg: google.golang.org, desc: package ring is pure}
            - {pkg: github.com/cockroachdb, desc: package ring is pure}
            - {pkg: log/slog, desc: package ring does not log}
            - {pkg: time, desc: package ring has no clock}
            - {pkg: net, desc: package ring does no I/O}
            - {pkg: os, desc: package ring does no I/O}
            - {pkg: sync, desc: package ring has no goroutines}
            - {pkg: context, desc: package ring does not block}
        replica-is-pure:
          files: ["${base-path}/node/internal/replica/**", "${base-path}/node/internal/txn/**", "${base-path}/internal/spare/**", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/node/internal/entry$
            - github.com/kringdb/kring/node/internal/txn$
            - github.com/kringdb/kring/node/internal/replayed$
            - github.com/kringdb/kring/internal/counter$
            - github.com/kringdb/kring/internal/flow/trickle$
            - github.com/kringdb/kring/internal/knob$
            - github.com/kringdb/kring/internal/spare$
            - github.com/kringdb/kring/internal/wording$
          deny:
            - {pkg: github.com/kringdb/kring, desc: "the protocol knows only ring, node/internal/entry, node/internal/txn, node/internal/replayed, internal/counter, internal/flow/trickle and internal/spare"}
            - {pkg: google.golang.org, desc: the protocol is pure}
            - {pkg: github.com/cockroachdb, desc: the protocol is pure}
            - {pkg: log/slog, desc: the protocol does not log}
            - {pkg: net, desc: the protocol does no I/O}
            - {pkg: os, desc: the protocol does no I/O}
            - {pkg: context, desc: the protocol does not block}
        coordinator-state-is-pure:
          files: ["${base-path}/coordinator/state/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/ring/ringpb
            - github.com/kringdb/kring/internal/clusterlevel$
            - github.com/kringdb/kring/internal/removal$
            - github.com/kringdb/kring/internal/role
            - github.com/kringdb/kring/internal/wording
            - github.com/kringdb/kring/internal/machine$
          deny: &decides
            - {pkg: github.com/kringdb/kring, desc: "what coordinators decide depends on ring, proto and coordinator/state alone"}
            - {pkg: google.golang.org/grpc, desc: "it is pure: package coordinator serves"}
            - {pkg: github.com/hashicorp, desc: "it is pure: package coordinator has raft and gossip"}
            - {pkg: log/slog, desc: it does not log}
            - {pkg: math/rand, desc: it comes to the same result everywhere}
            - {pkg: net, desc: it does no I/O}
            - {pkg: os, desc: it does no I/O}
            - {pkg: context, desc: it does not block}
        coordinator-plan-is-pure:
          files: ["${base-path}/coordinator/internal/plan/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/ring/ringpb
            - github.com/kringdb/kring/coordinator/state$
            - github.com/kringdb/kring/internal/cause$
            - github.com/kringdb/kring/internal/wording
            - github.com/kringdb/kring/internal/clusterlevel$
            - github.com/kringdb/kring/internal/movecost
            - github.com/kringdb/kring/internal/machine$
          deny: *decides
        coordinator-preview-is-pure:
          files: ["${base-path}/coordinator/internal/preview/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/ring/ringpb
            - github.com/kringdb/kring/coordinator/state$
            - github.com/kringdb/kring/coordinator/internal/plan$
            - github.com/kringdb/kring/coordinator/internal/health$
            - github.com/kringdb/kring/coordinator/internal/capacity$
            - github.com/kringdb/kring/internal/machine$
            - github.com/kringdb/kring/internal/wording
          deny: *decides
        coordinator-capacity-is-pure:
          files: ["${base-path}/coordinator/internal/capacity/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/ring/concern$
            - github.com/kringdb/kring/internal/movecost$
            - github.com/kringdb/kring/internal/wording
          deny: *decides
        coordinator-health-is-pure:
          files: ["${base-path}/coordinator/internal/health/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/ring/access$
            - github.com/kringdb/kring/ring/concern
            - github.com/kringdb/kring/coordinator/state$
            - github.com/kringdb/kring/coordinator/internal/plan$
            - github.com/kringdb/kring/coordinator/internal/slow$
            - github.com/kringdb/kring/internal/clusterlevel$
            - github.com/kringdb/kring/internal/role$
            - github.com/kringdb/kring/internal/role/restoring$
            - github.com/kringdb/kring/internal/wording$
            - github.com/kringdb/kring/internal/machine$
          deny: *decides
        coordinator-slow-is-pure:
          files: ["${base-path}/coordinator/internal/slow/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
          deny: *decides
        coordinator-weigh-is-pure:
          files: ["${base-path}/coordinator/internal/weigh/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
          deny: *decides
        coordinator-adopt-is-pure:
          files: ["${base-path}/coordinator/internal/adopt/*.go", "!$test"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/proto
            - github.com/kringdb/kring/ring$
            - github.com/kringdb/kring/internal/clusterlevel$
            - github.com/kringdb/kring/internal/role
            - github.com/kringdb/kring/ring/access
            - github.com/kringdb/kring/ring/ringpb
            - github.com/kringdb/kring/coordinator/state$
            - github.com/kringdb/kring/internal/wording$
          deny: *decides
        consensus-knows-no-cluster:
          files: ["${base-path}/coordinator/internal/consensus/**"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/internal
            - github.com/kringdb/kring/proto/kverr
          deny:
            - {pkg: github.com/kringdb/kring, desc: "consensus replicates bytes: package coordinator has the state and gossip"}
        entry-is-small:
          files: ["${base-path}/node/internal/entry/**", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/kringdb/kring/ring$, github.com/cespare/xxhash/v2]
        store-knows-no-protocol:
          files: ["${base-path}/node/store/**"]
          deny:
            - {pkg: github.com/kringdb/kring/proto, desc: node/store knows no proto}
            - {pkg: google.golang.org, desc: node/store knows no gRPC}
        client-is-below-the-components:
          files: ["${base-path}/ring/client/**", "${base-path}/ring/ringpb/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway, desc: ring/client is below the components}
            - {pkg: github.com/kringdb/kring/node, desc: ring/client is below the components}
            - {pkg: github.com/kringdb/kring/coordinator, desc: ring/client is below the components}
            - {pkg: github.com/kringdb/kring/bench, desc: ring/client is below the components}
        proto-is-the-bottom:
          files: ["${base-path}/proto/**"]
          list-mode: lax
          allow: [github.com/kringdb/kring/proto, github.com/kringdb/kring/internal/system$, github.com/kringdb/kring/internal/testkit]
          deny:
            - {pkg: github.com/kringdb/kring, desc: proto is below everything}
        gateway-is-alone:
          files: ["${base-path}/gateway/**"]
          deny:
            - {pkg: github.com/kringdb/kring/node, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/coordinator, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/bench, desc: components meet only in proto}
        gateway-core-knows-no-door:
          files: ["${base-path}/gateway/internal/core/**", "${base-path}/gateway/internal/view/**"]
          deny:
            - {pkg: net/http, desc: HTTP belongs in gateway/internal/web}
            - {pkg: github.com/go-chi, desc: HTTP belongs in gateway/internal/web}
            - {pkg: github.com/kringdb/kring/gateway/internal/web, desc: core and view are below the doors}
            - {pkg: github.com/kringdb/kring/gateway/internal/redis, desc: core and view are below the doors}
        web-door-is-alone:
          files: ["${base-path}/gateway/internal/web/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway/internal/redis, desc: the doors meet only in gateway/internal/core}
        web-side-jobs-are-alone:
          files: ["${base-path}/gateway/internal/web/admin/**", "${base-path}/gateway/internal/web/dashboard/**"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/gateway/internal/web/exchange
            - github.com/kringdb/kring/gateway/internal/web/httpconn
            - github.com/kringdb/kring/gateway/internal/web/problem
            - github.com/kringdb/kring/gateway/internal/web/webtest
          deny:
            - {pkg: github.com/kringdb/kring/gateway/internal/web, desc: "admin and dashboard know neither web nor each other"}
        web-exchange-knows-no-handler:
          files: ["${base-path}/gateway/internal/web/exchange/**"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/gateway/internal/web/httpconn
            - github.com/kringdb/kring/gateway/internal/web/problem
            - github.com/kringdb/kring/gateway/internal/web/jsonout
          deny:
            - {pkg: github.com/kringdb/kring/gateway/internal/web, desc: "exchange is below the handlers"}
        web-httpconn-knows-no-exchange:
          files: ["${base-path}/gateway/internal/web/httpconn/**", "${base-path}/gateway/internal/web/problem/**"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/gateway/internal/web/problem
            - github.com/kringdb/kring/gateway/internal/web/jsonout
          deny:
            - {pkg: github.com/kringdb/kring/gateway/internal/web, desc: "httpconn gets what it needs through its Config"}
        redis-door-is-alone:
          files: ["${base-path}/gateway/internal/redis/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway/internal/web, desc: the doors meet only in gateway/internal/core}
        node-is-alone:
          files: ["${base-path}/node/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/coordinator, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/bench, desc: components meet only in proto}
        side-jobs-see-no-node:
          files: ["${base-path}/node/internal/**"]
          list-mode: lax
          allow:
            - github.com/kringdb/kring/node/internal/entry$
            - github.com/kringdb/kring/node/internal/replica$
            - github.com/kringdb/kring/node/store$
            - github.com/kringdb/kring/node/internal/txn$
            - github.com/kringdb/kring/node/internal/host$
            - github.com/kringdb/kring/node/internal/cold$
            - github.com/kringdb/kring/node/internal/pacer$
            - github.com/kringdb/kring/node/internal/repair$
            - github.com/kringdb/kring/node/internal/replayed$
            - github.com/kringdb/kring/node/internal/wire$
          deny:
            - {pkg: github.com/kringdb/kring/node, desc: "a side job declares what it needs, and imports neither the node nor another job"}
            - {pkg: github.com/kringdb/kring/ring/client, desc: only package node talks to the coordinators}
        coordinator-is-alone:
          files: ["${base-path}/coordinator/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/node, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/bench, desc: components meet only in proto}
        bench-is-alone:
          files: ["${base-path}/bench/**"]
          deny:
            - {pkg: github.com/kringdb/kring/gateway, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/node, desc: components meet only in proto}
            - {pkg: github.com/kringdb/kring/coordinator, desc: components meet only in proto}

    errcheck:
      check-type-assertions: false
      exclude-functions:
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (io.ReadCloser).Close
        - (*google.golang.org/grpc.ClientConn).Close
        - (*net/http.Server).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for an event or a condition, with a bound
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|NewTimer|NewTicker|Tick)$
          msg: "this package is pure: time comes in with events"

    funlen:
      lines: 100
      statements: 70
      ignore-comments: true

    gocritic:
      enabled-tags: [diagnostic]
      disabled-checks: [commentedOutCode, appendAssign, evalOrder]

    govet:
      enable-all: true
      disable: [fieldalignment, shadow]

    lll: # for make width-check
      line-length: 120
      tab-width: 4

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck]
        - name: indent-error-flow
        - name: increment-decrement
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration
        - name: waitgroup-by-value

    staticcheck:
      # Package comments and exported names are revive's; embedded selectors may be spelled out.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1008]

  exclusions:
    generated: strict
    rules:
      - path: _test\.go$
        linters: [funlen, bodyclose]
      - path: (_test\.go$|(^|/)internal/|^cmd/)
        linters: [revive]
        text: "exported|package-comments"
      - path: _test\.go$
        linters: [errcheck]
        text: Close` is not checked
      # Clocks are forbidden only where purity is promised.
      - path-except: (^|/)(ring|node/internal/replica|node/internal/txn|coordinator/state|coordinator/internal/plan|coordinator/internal/health|coordinator/internal/adopt|coordinator/internal/preview|coordinator/internal/slow|coordinator/internal/weigh|coordinator/internal/capacity)/[a-z_]+\.go$
        linters: [forbidigo]
        text: this package is pure
      - path: _test\.go$
        linters: [forbidigo]
        text: this package is pure
      # A bounded back-off in code is not a sleeping test.
      - path-except: _test\.go$
        linters: [forbidigo]
        text: wait for an event

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/kringdb/kring]
  exclusions:
    generated: strict
