package main

import (
	"context"
	"errors"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/ring/client"
)

type watchClient struct{ *client.Client }

func openWatchClient(ctx context.Context, t *local.Topology) (experiment.WatchClient, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(t.FirstWithRole(local.Coordinator).Listen), Timeout: requestTimeout})
	if err != nil {
		return nil, err
	}
	return watchClient{c}, nil
}

// Watch implements experiment.WatchClient.
func (c watchClient) Watch(ctx context.Context, prefix string, ready func(), written func(key, value []byte)) error {
	for change, err := range c.Client.Watch(ctx, client.Range{Prefix: []byte(prefix), Values: true}, client.WatchOptions{}) {
		switch {
		case err != nil:
			return err
		case change.Kind == client.ChangeSynced:
			ready()
		case change.Kind == client.ChangePut:
			written(change.Key, change.Value)
		case change.Kind == client.ChangeReset:
			return errors.New("the watch has fallen behind the history")
		}
	}
	return ctx.Err()
}
