// This program has the Go examples of the manual of 0.13.0, which must keep working. Do not change them. main.go is the
// whole program of that manual, and init runs the fragments before it.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/kringdb/kring/ring/client"
)

func init() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds("http://127.0.0.1:8080")})
	written, err := c.Put(ctx, []byte("greeting"), []byte("hello"), client.TTL(time.Hour))
	value, err := c.Get(ctx, []byte("greeting"))

	check(err)
	defer c.Close()
	fmt.Printf("README: %s, %t\n", value.Value, value.Version == written.Version)

	from, to := []byte("users/ann"), []byte("users/bob")
	for _, key := range [][]byte{from, to} {
		_, err = c.Put(ctx, key, []byte("50"))
		check(err)
	}
	var cache sync.Map
	go func() {
		if err := keepFresh(ctx, c, &cache); !errors.Is(ctx.Err(), context.Canceled) {
			log.Fatal("the watch has ended: ", err)
		}
	}()
	check(transfer(ctx, c, from, to, 10))
	for range time.Tick(10 * time.Millisecond) { // the watch ends the program at the deadline
		if cached, ok := cache.Load(string(to)); ok && string(cached.([]byte)) == "60" {
			break
		}
	}
	fmt.Println("the cache has the transfer")
	cancel()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func transfer(ctx context.Context, c *client.Client, from, to []byte, amount int) error {
	return c.Update(ctx, [][]byte{from, to}, func(read []client.OpResult) ([]client.Op, error) {
		a, errA := strconv.Atoi(string(read[0].Value.Value))
		b, errB := strconv.Atoi(string(read[1].Value.Value))
		if err := cmp.Or(read[0].Err, read[1].Err, errA, errB); err != nil {
			return nil, err // client.ErrNotFound if an account is absent
		}
		if a < amount {
			return nil, fmt.Errorf("%s has only %d", from, a)
		}
		return []client.Op{{Key: from, Value: fmt.Append(nil, a-amount)}, {Key: to, Value: fmt.Append(nil, b+amount)}}, nil
	})
}

func keepFresh(ctx context.Context, c *client.Client, cache *sync.Map) error {
	users := client.Range{Prefix: []byte("users/"), Values: true}
	for change, err := range c.Watch(ctx, users, client.WatchOptions{Initial: true}) {
		switch {
		case err != nil:
			return err
		case change.Kind == client.ChangePut:
			cache.Store(string(change.Key), change.Value)
		case change.Kind == client.ChangeDelete:
			cache.Delete(string(change.Key))
		case change.Kind == client.ChangeReset:
			cache.Clear()
		case change.Kind == client.ChangeStalled:
			slog.Warn("the cache may be out of date", "reason", change.Stall.Reason)
		}
	}
	return nil
}
