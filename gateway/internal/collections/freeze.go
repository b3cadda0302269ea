package collections

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring/client"
)

// Above some rate of writes, the passes over a tree do not become shorter. The primary of the pages then freezes their state, and one
// pass reads from that. Writers wait only for the moment of the freeze. The stamps of the pages still prove that they belong to the head.

const (
	// passesBeforeFreeze leaves a rare change to a second pass, because a frozen state keeps old data on the node's disk.
	passesBeforeFreeze = 2
	// maxFreezes bounds the frozen states of one copy. One fails only after a failover, a pause of the reader, or a late freeze.
	maxFreezes = 20
	// freezeTimeout is how long writers wait at most.
	freezeTimeout = 500 * time.Millisecond
)

// freezePages returns the newest value of key, and a tree.Host.Read for the pages of that moment. name is that of the key's tree.
func (s Store) freezePages(ctx context.Context, key []byte, name tree.Name) (client.Value, func([]tree.Page) ([]string, error), error) {
	reservation := client.NewReservation()
	results, err := s.core.Client.Atomic(ctx, []client.Op{{Kind: client.OpGet, Key: key}}, client.ReserveLonger(reservation, freezeTimeout))
	if err != nil {
		return client.Value{}, nil, err
	}
	defer func() {
		// Any check ends the reservation, whatever it finds. If it gets lost, the reservation runs out.
		check := client.Op{Kind: client.OpCheck, Key: key, Options: []client.Option{client.IfVersion(results[0].Version)}}
		_, _ = s.core.Client.Atomic(ctx, []client.Op{check}, client.Reserve(reservation))
	}()
	v, state := results[0].Value, client.Range{Prefix: []byte(name.PagePrefix()), Frozen: rand.Uint64() | 1, Values: true}
	if err := errors.Join(results[0].Err, s.awaitPages(ctx, &v)); err != nil {
		return v, nil, err
	}
	for _, err := range s.core.Client.Scan(ctx, state) {
		if err != nil {
			return v, nil, err
		}
	}
	return v, func(pages []tree.Page) ([]string, error) { return s.readFrozen(ctx, state, pages) }, nil
}

// awaitPages waits for the commit that has written a head. After a RENAME, its pages may be locked in another partition.
func (s Store) awaitPages(ctx context.Context, v *client.Value) error {
	head, ok := tree.ParseHead(string(v.Value))
	if !ok || !head.HasPages() {
		return nil
	}
	var pages []tree.Page
	for _, number := range head.TopPages() {
		pages = append(pages, tree.Page{Key: head.Name.PageKey(number)})
	}
	_, err := s.ReadPages(ctx, pages)
	return err
}

// readFrozen is ReadPages for a frozen state. It reads the present pages if the state has ended, and an anchor in any case.
func (s Store) readFrozen(ctx context.Context, state client.Range, pages []tree.Page) ([]string, error) {
	places := make(map[string]int, len(pages))
	for i, page := range pages {
		if _, number, _ := tree.ParseKey(page.Key); number == 0 {
			return s.ReadPages(ctx, pages)
		}
		places[page.Key], state.Keys = i, append(state.Keys, []byte(page.Key))
	}
	values := make([]string, len(pages))
	for item, err := range s.core.Client.Scan(ctx, state) {
		if errors.Is(err, client.ErrPreconditionFailed) {
			return s.ReadPages(ctx, pages)
		}
		if err != nil {
			return nil, err
		}
		values[places[string(item.Key)]] = string(item.Value)
	}
	return values, nil
}
