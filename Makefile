# Needs Go (see go.mod) and make. Other tools are fetched, pinned, into bin/tools. `make help` prints this text:

define HELP
Build and run
  run               build, and start a cluster with sample traffic on this machine
  build             bin/kring
  package           a tarball, a .deb and an .rpm in bin/package
  image             localhost/kring, with Docker or Podman (IMAGE=, IMAGE_ARCH=)
  clean             remove what was built; clean-tools removes bin/tools

Test
  test              most tests, in about 4 minutes
  test-all          the remaining tests
  race              the concurrent packages under the race detector, in about 40 minutes; needs a C compiler
  lint              linters, generated code, and compatibility with the releases; needs npm
  test-clients      third-party clients; needs npm, python3-requests, ccache, OpenTofu and nginx
  test-deploy       the chart, the manifests and the alerts, without a cluster
  test-containers   the image and the compose file; needs root
  test-kubernetes   the chart and the manifests on a real Kubernetes; needs root (CASES=)
  package-test      install and run each package

Search for faults
  sim               a million simulated runs of the replication protocol (SEEDS=, FIRST=)
  sim-cluster       whole clusters on virtual time, with overlapping faults (SEEDS=, FIRST=)
  sim-pairs         each pair of recoveries, with a continuous backup and a standby
  sim-accounts      the figures of interrupted operations against the nodes' copies (SEEDS=20 FIRST=1)
  sim-memory        mixes of large requests at a small gateway (SEEDS=20 FIRST=1)
  sim-links         large values and long jobs on simulated thin links (SEEDS=, FIRST=)
  sim-batches       batches that are retried through faults (SEEDS=, FIRST=)
  sim-large         a simulated cluster of 100 nodes (NODES=)
  search            all seeded searches, with new seeds (DURATION=)
  soak              real processes under faults and load (DURATION=, SEED=, LASTING=, GROUP_SIZE=, SKEW=)

Measure
  measure           replace the tables in bench/results and the README (PARTS=)
  figures           print the measurements of faults and moves (RUN=)
  scale             1,000 simulated nodes under real coordinators (SCALE=, NODES=)
  bench             the standard workloads, in about 5 minutes (ROUNDS=)
  build-measure     build bin/kring-measure, which has the benchmarks for developers
  bench-micro       the micro-benchmarks (BENCH=)
  bench-compare     compare Kring with etcd, NATS and the Consul and Redis in PATH (ROUNDS=)
  bench-peers       build etcd, NATS and their load generator; bench-peers-test tests them

Generate
  proto             the protocol's Go code
  costs             the table of what requests and jobs cost, in cmd/e2e/sim/testdata
  manifests         deploy/kubernetes, and the chart's version and alerts
  pictures          the dashboard's screenshots and the README's animation, in reports/
  tidy              go.mod and go.sum of all modules
endef

GO      ?= go
BIN     := $(CURDIR)/bin
TOOLS   := $(BIN)/tools
STAMPS  := $(TOOLS)/.stamps
SCRATCH := $(BIN)/proto-check
BEFORE  := $(BIN)/proto-before

# A copy of the source may lack git's history. Its version is then the number alone.
NUMBER  := $(shell cat cmd/kring/VERSION)
COMMIT  := $(if $(wildcard .git),$(shell git describe --always --dirty --abbrev=8 --exclude '*' 2>/dev/null))
VERSION ?= $(NUMBER)$(addprefix +,$(COMMIT))
LAST_RELEASE := $(shell awk '/^[0-9]/ { commit = $$3 } END { print commit }' .ci/releases.txt)

# With the same flags, `make build`, the tests and the packages share each compiled package.
# Without cgo the binary needs no C library, so that it runs on every Linux. Only the race detector needs cgo.
export GOFLAGS += -trimpath
export CGO_ENABLED ?= 0

# Budgets on 2 cores, with warm build caches: 4 minutes for `make test`, and 22 for `.ci/run`.
TEST_FLAGS  ?=
TEST_TIMEOUT ?= 40m
RACE_TIMEOUT ?= 30m
# The state machines start no goroutines, and the race detector makes their simulations ten times as slow.
RACE_PACKAGES ?= $(filter-out %/ring %/node/internal/replica %/coordinator/internal/plan %/coordinator/internal/liveness, \
	$(shell $(GO) list ./node/... ./coordinator/... ./gateway/... ./bench/... ./ring/... ./cmd/internal/... ./internal/...))
BENCH       ?= .
BENCH_FLAGS ?= -benchtime=1s -benchmem

.DEFAULT_GOAL := build
# Tools compile for a minute each: one by one, even under -j.
.NOTPARALLEL:

.PHONY: help run build build-measure test test-all sim sim-cluster sim-pairs sim-accounts sim-memory sim-links sim-batches sim-large costs search race soak measure figures pictures scale lint golangci width-check proto proto-lint proto-breaking proto-check api-check dashboard-check platform-check bench bench-micro bench-peers bench-peers-test bench-compare package package-test image test-clients test-containers test-kubernetes manifests test-deploy tidy tidy-check clean clean-tools tools

help:
	@:$(info $(HELP))

run: build
	$(BIN)/kring dev --demo

build:
	$(GO) build -ldflags '-X main.version=$(VERSION)' -o $(BIN)/kring ./cmd/kring

build-measure: build
	$(GO) build -o $(BIN)/kring-measure ./cmd/kring-measure

# The replication protocol's simulator: 20,000 seeds with the tests, a million at leisure (`make sim`, from seed FIRST on). What
# fails is printed with the command that replays it.
SIM   := $(GO) test ./node/internal/replica -run 'TestSimulator$$' -v
SEEDS ?= 1000000
FIRST ?= 1

test: $(TOOLS)/gotestsum
	@.ci/tests quick $(TOOLS)/gotestsum -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)

# TEST_PART=all includes the tests of `make test`.
TEST_PART ?= rest

test-all: $(TOOLS)/gotestsum
	@.ci/tests $(TEST_PART) $(TOOLS)/gotestsum -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)
	cd $(PEERS) && $(GO) test -timeout $(TEST_TIMEOUT) $(TEST_FLAGS) ./...

# No part of .ci/run, because it needs npm.
test-clients: build
	gateway/testdata/clients/check $(BIN)/kring
	gateway/testdata/clients/watches $(BIN)/kring
	gateway/testdata/clients/tools $(BIN)/kring

sim:
	$(SIM) -timeout 0 -seeds $(SEEDS) -seed $(FIRST)

# docs/internals/simulation.md says why these need a flag of the linker.
SIM_CLUSTER := $(GO) test -vet=off -tags sim -ldflags=-checklinkname=0 -timeout 0 -count=1 -v ./cmd/e2e/sim

sim-cluster: SEEDS = 20
sim-cluster:
	$(SIM_CLUSTER) -run '^TestCluster$$' -seeds $(SEEDS) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

sim-pairs: SEEDS =
sim-pairs:
	$(SIM_CLUSTER) -run '^TestPairs$$' $(if $(SEEDS),-seeds $(SEEDS)) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

sim-accounts: SEEDS = 20
sim-accounts:
	$(SIM_CLUSTER) -run '^TestAccounts$$' -seeds $(SEEDS) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

sim-memory: SEEDS = 20
sim-memory:
	$(SIM_CLUSTER) -run '^TestMemory$$' -seeds $(SEEDS) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

sim-batches: SEEDS = 20
sim-batches:
	$(SIM_CLUSTER) -run '^TestRetriedBatches$$' -seeds $(SEEDS) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

sim-links: SEEDS = 20
sim-links:
	$(SIM_CLUSTER) -run '^TestThinLinks$$' -seeds $(SEEDS) -seed $(FIRST) -reports $(REPORTS) $(TEST_FLAGS)

costs:
	$(SIM_CLUSTER) -run '^TestCosts$$/$(RUN)' -rewrite -reports $(REPORTS) $(TEST_FLAGS)

sim-large:
	$(SIM_CLUSTER) -run '^TestLargeCluster$$' -nodes $(or $(NODES),100) -reports $(REPORTS) $(TEST_FLAGS)

race: export CGO_ENABLED = 1
race:
	@$(GO) test -race -timeout $(RACE_TIMEOUT) $(TEST_FLAGS) $(RACE_PACKAGES)
	$(GO) test -race -timeout $(RACE_TIMEOUT) $(TEST_FLAGS) -run TestOneProcess ./cmd/e2e

# As root, links are cut and disks filled too. SEED empty: another one each time; the report names it.
DURATION ?= 1h
SEED     ?=
LASTING  ?=
GROUP_SIZE ?=
SKEW     ?=
REPORTS  ?= $(CURDIR)/reports

soak:
	KRING_E2E_SOAK=$(DURATION) KRING_E2E_LASTING=$(LASTING) KRING_E2E_REPORTS=$(REPORTS) \
		KRING_E2E_GROUPS=$(GROUP_SIZE) KRING_E2E_SKEW=$(SKEW) $(GO) test -timeout 0 $(TEST_FLAGS) -count=1 -v -run '^TestSoak$$' ./cmd/e2e $(if $(SEED),-seed $(SEED))

search:
	.ci/search $(DURATION)

measure:
	bench/measure $(PARTS)

RUN ?= .

figures:
	KRING_E2E_FIGURES=1 KRING_E2E_REPORTS=$(REPORTS) $(GO) test -timeout 0 $(TEST_FLAGS) -count=1 -v -run '^TestFigures$$/$(RUN)' ./cmd/e2e

pictures:
	KRING_E2E_PICTURES=$(REPORTS)/pictures $(GO) test $(TEST_FLAGS) -count=1 -v -run '^TestPictures$$' ./cmd/e2e
	KRING_E2E_FILM=1 KRING_E2E_PICTURES=$(REPORTS)/pictures $(GO) test $(TEST_FLAGS) -count=1 -v -run '^TestPictures$$' ./cmd/e2e

# Plans and costs first, each in one process, then the whole cluster. SCALE=patient waits longer for nodes and elections, for a machine
# that is busy with other things; SCALE=coordinators is only the deaths of leaders and of a node, at the default times, SCALE=coordinators-patient with
# more patience; NODES for fewer than 1,000.
SCALE ?= 1
NODES ?=

scale:
	KRING_TEST_SCALE=$(SCALE) KRING_TEST_SCALE_NODES=$(NODES) \
		$(GO) test -timeout 0 $(TEST_FLAGS) -count=1 -parallel 1 -v -run '^TestScale' ./coordinator

ROUNDS ?= 3

bench: build-measure
	$(BIN)/kring-measure standard --rounds $(ROUNDS) --json $(BIN)/standard.json

bench-micro:
	$(GO) test -run '^$$' -bench '$(BENCH)' $(BENCH_FLAGS) -timeout 30m ./...

# The peers' clients and servers are modules of their own, so that Kring's has none of their dependencies.
PEERS := bench/peers
MODULES := . $(PEERS) $(PEERS)/servers/etcd $(PEERS)/servers/nats

bench-peers:
	cd $(PEERS) && $(GO) build -o $(BIN)/peers/kring-bench-peer .
	cd $(PEERS)/servers/etcd && $(GO) build -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	cd $(PEERS)/servers/nats && $(GO) build -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	-@$(BIN)/peers/kring-bench-peer check --binaries $(BIN)/peers etcd consul redis nats

bench-peers-test: build-measure bench-peers
	cd $(PEERS) && KRINGTEST_BINARIES=$(BIN) $(GO) test -count=1 -timeout 20m $(TEST_FLAGS) ./...

bench-compare: build-measure bench-peers
	$(BIN)/kring-measure compare --peers etcd,consul,redis,nats --rounds $(ROUNDS) --json $(BIN)/compare.json

# --- Packages -------------------------------------------------------------------------------------------------------

PACKAGE := $(BIN)/package
FILES   := $(PACKAGE)/files
SHARE   := $(FILES)/share
export PACKAGE_ARCH    ?= $(shell $(GO) env GOARCH)
export PACKAGE_VERSION ?= $(shell deploy/package/version)

package: $(TOOLS)/nfpm
	rm -rf $(PACKAGE)
	mkdir -p $(FILES)/bin $(FILES)/lib/systemd/system $(SHARE)/bash-completion/completions $(SHARE)/zsh/site-functions \
		$(SHARE)/fish/vendor_completions.d $(SHARE)/doc/kring
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w -X main.version=$(VERSION)' -o $(FILES)/bin/kring ./cmd/kring
	$(FILES)/bin/kring manual $(SHARE)/man/man1 && gzip -9n $(SHARE)/man/man1/*
	$(FILES)/bin/kring completion bash > $(SHARE)/bash-completion/completions/kring
	$(FILES)/bin/kring completion zsh > $(SHARE)/zsh/site-functions/_kring
	$(FILES)/bin/kring completion fish > $(SHARE)/fish/vendor_completions.d/kring.fish
	cp LICENSE README.md CHANGELOG.md deploy/kring.yaml $(SHARE)/doc/kring
	cp -r --parents docs bench/results deploy/export $(SHARE)/doc/kring
	for unit in deploy/systemd/*; do sed 's|/usr/local/bin/|/usr/bin/|' $$unit > $(FILES)/lib/systemd/system/$$(basename $$unit); done
	tar -czf $(PACKAGE)/kring_$(PACKAGE_VERSION)_linux_$(PACKAGE_ARCH).tar.gz --owner=0 --group=0 --transform 's|^\.|kring|' -C $(FILES) .
	for packager in deb rpm; do $(TOOLS)/nfpm package -f deploy/package/nfpm.yaml -p $$packager -t $(PACKAGE) || exit 1; done
	@ls -l $(PACKAGE)

package-test: package
	deploy/package/check

# --- Containers -----------------------------------------------------------------------------------------------------

# Docker if it runs, else Podman.
ENGINE     ?= $(shell docker version >/dev/null 2>&1 && echo docker || echo podman)
IMAGE      ?= localhost/kring:$(NUMBER) localhost/kring:dev
IMAGE_ARCH ?= $(shell $(GO) env GOARCH)
CONTEXT    := $(BIN)/image

# The image has no C library, so the binary is built without cgo. IMAGE_ARCH=arm64 needs no emulation: nothing runs in the build.
image:
	rm -rf $(CONTEXT)
	mkdir -p $(CONTEXT)/$(IMAGE_ARCH) $(CONTEXT)/writable/data $(CONTEXT)/writable/tmp
	chmod 1777 $(CONTEXT)/writable/tmp
	chmod 775 $(CONTEXT)/writable/data
	CGO_ENABLED=0 GOOS=linux GOARCH=$(IMAGE_ARCH) $(GO) build -ldflags '-s -w -X main.version=$(VERSION)' \
		-o $(CONTEXT)/$(IMAGE_ARCH)/kring ./cmd/kring
	cp deploy/container/kring.yaml $(CONTEXT)
	BUILDAH_FORMAT=docker $(ENGINE) build --platform linux/$(IMAGE_ARCH) --build-arg TARGETARCH=$(IMAGE_ARCH) \
		--label org.opencontainers.image.title=Kring --label org.opencontainers.image.description='A distributed key-value store' \
		--label org.opencontainers.image.licenses=Apache-2.0 --label org.opencontainers.image.version=$(VERSION) \
		--label org.opencontainers.image.revision=$(shell git rev-parse HEAD 2>/dev/null) \
		$(addprefix -t ,$(IMAGE)) -f deploy/container/Containerfile $(CONTEXT)

# Both need root on Debian, and install what is missing. They are no part of .ci/run, because they take too long.
test-containers:
	deploy/test/containers

test-kubernetes:
	deploy/test/kubernetes $(CASES)

# Both install helm and promtool into bin/deploy, unless PATH has them.
manifests:
	PATH="$$(deploy/test/tools):$$PATH" deploy/helm/generate

test-deploy:
	deploy/test/rendered

tidy:
	for module in $(MODULES); do (cd $$module && $(GO) mod tidy) || exit 1; done

# A change of Kring's own dependencies changes those of the peers' module, which requires Kring.
tidy-check:
	cd $(PEERS) && $(GO) mod tidy -diff

lint: tidy-check golangci width-check proto-lint proto-breaking proto-check api-check dashboard-check platform-check

# No test runs on these systems, but the manual says that the binary and the Go client compile for them.
platform-check:
	GOOS=darwin GOARCH=arm64 $(GO) build -o /dev/null ./cmd/kring
	GOOS=windows GOARCH=amd64 $(GO) build ./ring/client

# The dashboard's JavaScript agrees with openapi.json, and the example clients have sound types. Needs npm.
dashboard-check:
	.ci/dashboard/check

# The public Go API stays compatible with the last release. Commands, flags and REST routes are checked by tests.
api-check: $(TOOLS)/apidiff
	.ci/api/check $(TOOLS)/apidiff

golangci: $(TOOLS)/golangci-lint
	$(TOOLS)/golangci-lint run --allow-parallel-runners ./...
	cd $(PEERS) && $(TOOLS)/golangci-lint run --allow-parallel-runners ./...

# Only the lines that have changed since the last release must keep the width.
width-check: $(TOOLS)/golangci-lint
	@if git cat-file -e '$(LAST_RELEASE)^{commit}' 2>/dev/null; then \
		$(TOOLS)/golangci-lint run --allow-parallel-runners --enable-only lll --new-from-rev $(LAST_RELEASE) ./...; \
	else echo 'line width: skipped, this copy lacks the commit of the last release'; fi

# --- The protocol ---------------------------------------------------------------------------------------------------

GENERATORS := $(TOOLS)/buf $(TOOLS)/protoc-gen-go $(TOOLS)/protoc-gen-go-grpc $(TOOLS)/protoc-gen-go-vtproto

proto: $(GENERATORS)
	cd proto && $(TOOLS)/buf format -w && $(TOOLS)/buf lint && \
		$(TOOLS)/buf generate && $(TOOLS)/buf generate --template buf.gen.fast.yaml

proto-lint: $(TOOLS)/buf
	cd proto && $(TOOLS)/buf lint && $(TOOLS)/buf format -d --exit-code

# The protocol must stay compatible with the last release.
PROTO_BASE ?= $(LAST_RELEASE)

# A copy of the base's files, not buf's own reading of git: that wants history, which shallow clones lack.
proto-breaking: $(TOOLS)/buf
	@base='$(PROTO_BASE)'; \
	if [ -z "$$base" ] || ! git rev-parse -q --verify "$$base:proto/buf.yaml" >/dev/null 2>&1; then \
		echo 'buf breaking: skipped, this copy lacks the commit of the last release'; exit 0; \
	fi; \
	rm -rf $(BEFORE) && mkdir -p $(BEFORE) && \
	git archive -o $(BEFORE)/proto.tar "$$base" proto && tar -xf $(BEFORE)/proto.tar -C $(BEFORE) && \
	(cd proto && $(TOOLS)/buf breaking --against $(BEFORE)/proto) && \
	rm -rf $(BEFORE)

# Generates beside the tree and compares, so that a check never changes what it checks.
proto-check: $(GENERATORS)
	@rm -rf $(SCRATCH) && mkdir -p $(SCRATCH)
	@cd proto && $(TOOLS)/buf generate -o $(SCRATCH) && $(TOOLS)/buf generate --template buf.gen.fast.yaml -o $(SCRATCH)
	@diff -ru --exclude='*.proto' proto/kring $(SCRATCH)/kring \
		|| { echo 'generated code is out of date: run `make proto` and commit the result' >&2; exit 1; }
	@rm -rf $(SCRATCH)

# --- Tools ----------------------------------------------------------------------------------------------------------

# One tool: $(1) binary, $(2) package, $(3) version. The stamp's name holds the version, so that a new pin installs again;
# a binary that is already of that version (it says so itself) is kept.
define tool
$(STAMPS)/$(1)@$(3):
	@mkdir -p $(STAMPS)
	@if [ ! -x $(TOOLS)/$(1) ] || ! $(GO) version -m $(TOOLS)/$(1) | grep -Eq '^[[:space:]]+mod[[:space:]].*[[:space:]]$(3)([[:space:]]|$$$$)'; then \
		echo 'installing $(1) $(3)'; \
		GOBIN=$(TOOLS) GOFLAGS=-trimpath $(GO) install $(2)@$(3); \
	fi
	@rm -f $(STAMPS)/$(1)@*
	@touch $$@

# A binary that somebody removed makes its stamp worthless.
$(if $(wildcard $(TOOLS)/$(1)),,.PHONY: $(STAMPS)/$(1)@$(3))

$(TOOLS)/$(1): $(STAMPS)/$(1)@$(3) ;
endef

PROTOBUF_VERSION := $(shell awk '$$1 == "google.golang.org/protobuf" { print $$2 }' go.mod)
VTPROTO_VERSION  := $(shell awk '$$1 == "github.com/planetscale/vtprotobuf" { print $$2 }' go.mod)

$(eval $(call tool,apidiff,golang.org/x/exp/cmd/apidiff,v0.0.0-20261211212107-2c960c75c82f))
$(eval $(call tool,buf,github.com/bufbuild/buf/cmd/buf,v1.76.0))
$(eval $(call tool,golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint,v2.16.0))
$(eval $(call tool,gotestsum,gotest.tools/gotestsum,v1.13.0))
$(eval $(call tool,nfpm,github.com/goreleaser/nfpm/v2/cmd/nfpm,v2.49.1))
$(eval $(call tool,protoc-gen-go,google.golang.org/protobuf/cmd/protoc-gen-go,$(PROTOBUF_VERSION)))
$(eval $(call tool,protoc-gen-go-grpc,google.golang.org/grpc/cmd/protoc-gen-go-grpc,v1.6.2))
$(eval $(call tool,protoc-gen-go-vtproto,github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto,$(VTPROTO_VERSION)))

# Those that `make lint` needs.
tools: $(GENERATORS) $(TOOLS)/apidiff $(TOOLS)/golangci-lint

clean:
	rm -rf $(BIN)/kring $(BIN)/kring-measure $(BIN)/image $(BIN)/peers $(SCRATCH) $(BEFORE)
	$(GO) clean -testcache

clean-tools:
	rm -rf $(TOOLS)
