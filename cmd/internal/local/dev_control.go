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
	"strings"
	"time"
)

// Controlled is the cluster on which a DevServer carries out orders.
type Controlled interface {
	Kill(id string) error
	Start(id string) error
	// Pids returns every member's pid, as in DevState.Members.
	Pids() map[string]int
}

// Orders that a DevServer accepts for a member.
const (
	OrderKill  = "kill"
	OrderStart = "start"
)

const (
	orderTimeout = 10 * time.Second
	answerBytes  = 64 << 10
)

// DevServer accepts orders for one cluster. The cluster's state file exists from NewDevServer to the end of Run.
type DevServer struct {
	dir      string
	state    DevState
	cluster  Controlled
	listener net.Listener
}

// NewDevServer opens the cluster's socket and writes its state file. The caller sets all fields of state except Members, Socket
// and Folder.
func NewDevServer(state DevState, c Controlled) (*DevServer, error) {
	dir, err := stateDir()
	if err != nil {
		return nil, err
	}
	if state.Folder, err = os.Getwd(); err != nil {
		return nil, err
	}
	state.Socket = filepath.Join(dir, filePrefix+strconv.Itoa(state.Pid)+".sock")
	if err := removeIfThere(state.Socket); err != nil { // left by a dead process that had the same pid
		return nil, err
	}
	// Only the owner can enter the directory, so no other user reaches the socket.
	l, err := net.Listen("unix", state.Socket)
	if err != nil {
		return nil, fmt.Errorf("socket for kring dev: %w", err)
	}
	s := &DevServer{dir: dir, state: state, cluster: c, listener: l}
	if err := s.publish(); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return s, nil
}

func (s *DevServer) publish() error {
	s.state.Members = s.cluster.Pids()
	return s.state.save(s.dir)
}

// Run carries out orders, one at a time, until ctx ends. Then it removes the socket and the state file.
func (s *DevServer) Run(ctx context.Context) error {
	orders := make(chan struct{}, 1) // a lock, held by the order in progress
	mux := http.NewServeMux()
	mux.HandleFunc("POST /members/{id}/{order}", func(w http.ResponseWriter, r *http.Request) {
		select {
		case orders <- struct{}{}:
		case <-r.Context().Done():
			return
		}
		defer func() { <-orders }()
		s.answer(w, s.execute(r.PathValue("order"), r.PathValue("id")))
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: orderTimeout}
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
	return errors.Join(err, removeIfThere(s.state.Socket), removeIfThere(stateFile(s.dir, s.state.Pid)))
}

func (s *DevServer) execute(order, id string) error {
	var err error
	switch order {
	case OrderKill:
		err = s.cluster.Kill(id)
	case OrderStart:
		err = s.cluster.Start(id)
	default:
		return fmt.Errorf("there is no order %q", order)
	}
	return errors.Join(err, s.publish())
}

type answer struct {
	Error string `json:"error,omitempty"`
}

func (s *DevServer) answer(w http.ResponseWriter, err error) {
	var a answer
	if err != nil {
		a.Error = err.Error()
		w.WriteHeader(http.StatusConflict)
	}
	// A write error is ignored: this client can no longer receive a response.
	_ = json.NewEncoder(w).Encode(a)
}

// Order sends an order for a member to a running cluster and waits for the result.
func Order(ctx context.Context, state DevState, order, id string) error {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", state.Socket)
	}}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	target := "http://kring/members/" + url.PathEscape(id) + "/" + order
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, strings.NewReader(""))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return fmt.Errorf("the cluster in %s does not answer: %w", state.Data, err)
	}
	defer response.Body.Close()
	var a answer
	if err := json.NewDecoder(io.LimitReader(response.Body, answerBytes)).Decode(&a); err != nil {
		return fmt.Errorf("the cluster in %s answered %s: %w", state.Data, response.Status, err)
	}
	if a.Error != "" {
		return errors.New(a.Error)
	}
	return nil
}
