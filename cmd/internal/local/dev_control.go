package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// DevController is the cluster on which a DevServer carries out orders.
type DevController interface {
	Kill(id string) error
	Start(id string) error
	// Slow makes a node slow, or ends that.
	Slow(id string, on bool) error
	// Add starts one more node, and returns its name.
	Add(ctx context.Context) (string, error)
	// Traffic starts or stops the sample traffic.
	Traffic(on bool) error
	// Heat makes some keys of the sample traffic hot, or ends that.
	Heat(ctx context.Context, on bool) error
	// Pids returns every member's pid, as in DevState.Members.
	Pids() map[string]int
	// Describe returns what the dashboard shows of kring dev. The server encodes it as JSON.
	Describe() any
}

// Orders that a DevServer accepts for a member.
const (
	ActionKill  = "kill"
	ActionStart = "start"
	ActionSlow  = "slow"
	ActionHeal  = "heal"
)

const (
	controlTimeout   = time.Minute // an added node waits for a cluster that is still starting
	maxResponseBytes = 64 << 10
)

// DevServer accepts orders for one cluster. The cluster's state file exists from NewDevServer to the end of Run.
//
// The gateways of the cluster pass their requests below /v1/dev on to it. So no route may take a command or a path.
type DevServer struct {
	dir      string
	cluster  DevController
	listener net.Listener

	mu      sync.Mutex
	state   DevState
	stopped bool
}

// DevSocket returns the path of the socket of the kring dev with this pid.
func DevSocket(pid int) (string, error) {
	dir, err := stateDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, stateFilePrefix+strconv.Itoa(pid)+".sock"), nil
}

// NewDevServer opens the cluster's socket and writes its state file. The caller sets all fields of state except Members, Socket
// and Folder.
func NewDevServer(state DevState, c DevController) (_ *DevServer, err error) {
	if state.Socket, err = DevSocket(state.Pid); err != nil {
		return nil, err
	}
	if state.Folder, err = os.Getwd(); err != nil {
		return nil, err
	}
	if err := removeIfExists(state.Socket); err != nil { // left by a dead process that had the same pid
		return nil, err
	}
	// Only the owner can enter the directory, so no other user reaches the socket.
	l, err := net.Listen("unix", state.Socket)
	if err != nil {
		return nil, fmt.Errorf("socket for kring dev: %w", err)
	}
	s := &DevServer{dir: filepath.Dir(state.Socket), state: state, cluster: c, listener: l}
	if err := s.SaveState(); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return s, nil
}

// SaveState writes the present members to the state file.
func (s *DevServer) SaveState() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil
	}
	s.state.Members = s.cluster.Pids()
	return s.state.save(s.dir)
}

// Run carries out orders until ctx ends. Then it removes the socket and the state file.
func (s *DevServer) Run(ctx context.Context) error {
	server := &http.Server{Handler: s.routes(), ReadHeaderTimeout: controlTimeout}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(s.listener) }()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = errors.Join(server.Close(), <-ended)
	}
	if errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	return errors.Join(err, removeIfExists(s.state.Socket), removeIfExists(stateFile(s.dir, s.state.Pid)))
}

func (s *DevServer) routes() http.Handler {
	mux := http.NewServeMux()
	order := func(pattern string, execute func(*http.Request) (node string, err error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			node, err := execute(r)
			if err = errors.Join(err, s.SaveState()); err != nil {
				writeJSON(w, http.StatusConflict, controlResponse{Error: err.Error(), Detail: err.Error()})
				return
			}
			writeJSON(w, http.StatusOK, controlResponse{Node: node})
		})
	}
	member := func(r *http.Request) (string, error) { return "", s.execute(r.PathValue("order"), r.PathValue("id")) }
	order("POST /members/{id}/{order}", member) // the command line of every release uses this path
	order("POST /v1/dev/members/{id}/{order}", member)
	order("POST /v1/dev/nodes", func(r *http.Request) (string, error) { return s.cluster.Add(r.Context()) })
	order("PUT /v1/dev/traffic", func(*http.Request) (string, error) { return "", s.cluster.Traffic(true) })
	order("DELETE /v1/dev/traffic", func(*http.Request) (string, error) { return "", s.cluster.Traffic(false) })
	order("PUT /v1/dev/traffic/hot", func(r *http.Request) (string, error) { return "", s.cluster.Heat(r.Context(), true) })
	order("DELETE /v1/dev/traffic/hot", func(r *http.Request) (string, error) { return "", s.cluster.Heat(r.Context(), false) })
	mux.HandleFunc("GET /v1/dev", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, s.cluster.Describe()) })
	return mux
}

func (s *DevServer) execute(order, id string) error {
	switch order {
	case ActionKill:
		return s.cluster.Kill(id)
	case ActionStart:
		return s.cluster.Start(id)
	case ActionSlow, ActionHeal:
		return s.cluster.Slow(id, order == ActionSlow)
	}
	return fmt.Errorf("there is no order %q", order)
}

type controlResponse struct {
	Node   string `json:"node,omitempty"` // the node that was added
	Error  string `json:"error,omitempty"`
	Detail string `json:"detail,omitempty"` // the error again, where REST clients expect it
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	// A write error is ignored: this client can no longer receive a response.
	_ = json.NewEncoder(w).Encode(body)
}

// RequestMemberAction sends an order for a member to a running cluster and waits for the result.
func RequestMemberAction(ctx context.Context, state DevState, order, id string) error {
	_, err := postControl(ctx, &state, "/members/"+url.PathEscape(id)+"/"+order)
	return err
}

// RequestAddNode makes a running cluster start one more node, and returns its name.
func RequestAddNode(ctx context.Context, state DevState) (string, error) {
	a, err := postControl(ctx, &state, "/v1/dev/nodes")
	return a.Node, err
}

func postControl(ctx context.Context, state *DevState, path string) (a controlResponse, err error) {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", state.Socket)
	}}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://kring"+path, http.NoBody)
	if err != nil {
		return a, err
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return a, fmt.Errorf("the cluster in %s does not answer: %w", state.Data, err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxResponseBytes)).Decode(&a); err != nil {
		return a, fmt.Errorf("the cluster in %s answered %s: %w", state.Data, response.Status, err)
	}
	if a.Error != "" {
		return a, errors.New(a.Error)
	}
	return a, nil
}
