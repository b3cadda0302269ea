package e2e

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// join starts a new node, and waits until it has its share.
func (r *round) join() string {
	id, err := r.AddNode(filepath.Dir(r.Topology().MembersWithRole(local.Node)[0].Data), nil)
	r.ok(err)
	r.within(roundWithin, id+" has joined", func() bool {
		var all api.Operations
		r.get(api.OperationsPath, &all)
		return slices.ContainsFunc(all.Operations, func(o api.Operation) bool { return o.Node == id && o.State == "done" })
	})
	r.true(r.copiesOf(id) > 0, "%s has no copy after its join", id)
	return id
}

func (r *round) copiesOf(id string) int {
	var members api.Members
	r.get("/v1/cluster/members", &members)
	for i := range members.Nodes {
		if members.Nodes[i].Node == id {
			return members.Nodes[i].Copies
		}
	}
	return 0
}

// drainInSteps pauses, resumes and cancels drains while no copy may move, and then lets one finish.
func (r *round) drainInSteps(id string) {
	r.rebalance.Lock()
	defer r.rebalance.Unlock()
	r.cli("rebalance pause")
	var op api.Operation
	const drain = `{"kind":"drain","node":%q}`
	r.decode(r.call(202, "POST", api.OperationsPath, fmt.Sprintf(drain, id)).body, &op)
	for _, step := range []string{"pause", "resume", "cancel"} {
		r.call(200, "POST", api.OperationPath(op.ID)+"/"+step, "")
	}
	r.get(api.OperationPath(op.ID), &op)
	r.equal("canceled", op.State)
	r.decode(r.cli("drain", id, "-o", "json"), &op)
	for _, step := range []string{"pause", "resume", "cancel"} {
		r.cli("operation "+step, fmt.Sprint(op.ID))
	}
	r.decode(r.cli("drain", id, "-o", "json"), &op)
	r.cli("rebalance resume")
	r.cli("operation wait", fmt.Sprint(op.ID))
}

// changeNodes adds a node, changes it in every way, replaces it, and removes its successor.
func (r *round) changeNodes() {
	id := r.join()
	r.drainInSteps(id)
	r.until("the gateways know that the node is empty", func() bool { return r.copiesOf(id) == 0 })
	r.sideline(id)
	r.cli("undrain", id, "--wait")
	r.cli("weight", id, "50", "--wait")
	r.cli("zone", id, "rack", "--wait")
	r.contains(r.cli("primaries", "rack"), "prefer rack")
	r.contains(r.call(200, "GET", api.PrimariesPath, "").body, "outside")
	r.call(200, "PUT", api.PrimariesPath, `{"zones": []}`)
	r.contains(r.cli("replicas", "4", "--dry-run"), "4 copies")
	r.contains(r.cli("groups", "3", "--dry-run"), "groups of 3")
	r.cli("groups", "3", "--wait")
	successor := r.join()
	r.cli("replace", id, successor, "--yes", "--wait")
	r.cli("groups", "--none")
	r.cli("remove", successor, "--yes", "--wait")
	for _, gone := range []string{id, successor} {
		r.equal(0, r.copiesOf(gone))
		select {
		case <-r.Handle(gone).Done():
		case <-r.ctx.Done():
			r.end(false, "%s still runs after its removal", gone)
		}
		r.ok(r.ForgetNode(filepath.Dir(r.Topology().MembersWithRole(local.Node)[0].Data), gone))
	}
	r.cli("wait", "--healthy")
}

// sideline sidelines a node without copies, so that the other scenes still find all copies in sync.
func (r *round) sideline(id string) {
	r.call(200, "PUT", api.SidelinedPath+"?automatic=false", "")
	r.contains(r.call(200, "PUT", api.SidelinedPath+"/"+id, "").body, "operator")
	r.contains(r.call(200, "GET", api.SidelinedPath, "").body, id)
	r.call(200, "DELETE", api.SidelinedPath+"/"+id, "")
	r.contains(r.cli("sideline", "--auto", "on"), "no node")
}

// comingOrGoing matches what a check may say about the nodes after n3, which start and stop during it.
var comingOrGoing = regexp.MustCompile(`kring: (n([4-9]|\d\d+) (did not answer|was not checked)(; |\n))+$`)

func (r *round) lookAtCluster() {
	for command, want := range map[string]string{
		"status": "partitions", "members": "n1", "ring": "n1", "busy": "", "events": "", "operations": "", "rebalance": "", "level": "level",
		"coordinators": "c1", "default-ttl": "", "recover": "",
	} {
		r.contains(r.cli(command), want)
	}
	r.contains(r.cli("locate", r.prefix), "partition")
	r.contains(r.cli("top", "--count", "1"), "n1")
	r.offline("probe", r.bases[0])
	r.contains(r.offline("version"), "kring")
	files := filepath.Join(r.dir, "files")
	r.ok(os.Mkdir(files, 0o755))
	defer func() { r.ok(os.RemoveAll(files)) }()
	r.cli("debug", filepath.Join(files, "debug.tar.gz"))
	r.cli("coordinator backup", filepath.Join(files, "coordinators"), "--coordinator", r.coordinatorAddress())
	r.offline("backup keygen", filepath.Join(files, "backup.key"))

	r.call(200, "POST", api.CheckPath, "")
	code, table, complaint := r.try("", "check", r.at("--wait")...)
	r.true(code == 0 || comingOrGoing.MatchString(complaint), "kring check: exit code %d: %s%s", code, complaint, table)
	r.true(strings.Count(table, "intact") >= 3, "kring check: %s", table)
	for _, path := range []string{api.ClusterPath, api.CheckPath, api.BusyPath, "/v1/cluster/copies", "/v1/cluster/recover"} {
		var body map[string]any
		r.get(path, &body)
		r.true(len(body) > 0, "%s is empty", path)
	}
	r.contains(r.call(200, "GET", "/v1/cluster/events?after=0", "", "Accept", "application/json").body, "n1")
	stream := r.open("GET", "/v1/cluster/watch", "")
	defer stream.Body.Close()
	_, err := bufio.NewReader(stream.Body).ReadString('\n')
	r.ok(err)
	r.equal(http.StatusOK, stream.StatusCode)
	r.lookWithGo()
}

// lookWithGo checks the answers of n1, which is always a member.
func (r *round) lookWithGo() {
	cluster, err := r.client.Cluster(r.ctx)
	r.ok(err)
	r.true(len(cluster.GetNodes()) >= 3, "the cluster has %d nodes", len(cluster.GetNodes()))
	_, err = r.client.Coordinators().GetRebalance(r.ctx)
	r.ok(err)
	r.ok(r.client.Busy(r.ctx, 3)[0].Err)
	_, err = r.client.Usage(r.ctx, []byte(r.prefix), nil, func(*kringv1.GetUsageResponse) {})
	r.ok(err)
	r.ok(r.client.Check(r.ctx, false)[0].Err)
	r.ok(r.client.CountCopies(r.ctx, ring.PartitionID(0))[0].Err)
	r.equal(0, len(r.client.Detours()))
}

func (r *round) coordinatorAddress() string {
	return r.Topology().MembersWithRole(local.Coordinator)[0].Listen
}

func (r *round) changeSettings() {
	rule := api.DefaultTTLsPath + "?prefix=" + r.prefix
	r.call(200, "PUT", rule+"&ttl=1h", "")
	r.contains(r.call(200, "GET", api.DefaultTTLsPath, "").body, r.prefix)
	r.until("new keys expire", func() bool {
		r.send("PUT", r.path("k"), "v")
		return r.call(200, "GET", r.path("k"), "").header.Get("Kring-TTL") != ""
	})
	r.call(200, "DELETE", rule, "")
	r.cli("default-ttl set", r.prefix, "2h")
	r.cli("default-ttl remove", r.prefix)

	r.call(200, "PUT", "/v1/cluster/level", fmt.Sprintf(`{"level":%d}`, ring.NewestLevel))
	r.cli("level raise")
	r.changeLimits()
	r.changeTokens()
}

// changeLimits replaces all settings of kring rebalance, and so ends a pause.
func (r *round) changeLimits() {
	r.rebalance.Lock()
	defer r.rebalance.Unlock()
	r.call(200, "PUT", "/v1/cluster/rebalance", `{"transfers":12}`)
	r.contains(r.call(200, "GET", "/v1/cluster/rebalance", "").body, `"transfers": 12`)
	r.cli("rebalance limits")
}

// changeTokens leaves the rights of requests without a token as they are.
func (r *round) changeTokens() {
	var token api.Token
	r.decode(r.call(200, "PUT", api.TokensPath+"/reader", fmt.Sprintf(`{"read":[%q]}`, r.prefix)).body, &token)
	bearer := []string{"Authorization", "Bearer " + token.Secret}
	r.call(200, "GET", r.path("k"), "", bearer...)
	r.call(403, "PUT", r.path("k"), "v", bearer...)
	r.contains(r.call(200, "GET", api.TokensPath, "").body, "reader")
	r.call(204, "DELETE", api.TokensPath+"/reader", "")
	r.call(401, "GET", r.path("k"), "", bearer...)

	at := []string{"--coordinator", r.coordinatorAddress()}
	secret := strings.TrimSpace(r.offline("token create", append(at, "writer", "--write", r.prefix)...))
	r.call(204, "PUT", r.path("k"), "v", "Authorization", "Bearer "+secret)
	r.contains(r.offline("token list", at...), "writer")
	r.offline("token revoke", append(at, "writer")...)
	r.true(r.offline("token generate") != "", "no token")
	_, err := r.client.Coordinators().ListTokens(r.ctx, &kringv1.ListTokensRequest{})
	r.ok(err)
}
