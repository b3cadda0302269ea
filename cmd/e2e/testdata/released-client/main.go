// Command released-client gets and puts a key that is locked. A test builds it with the Go client of a release.
//
//	released-client SEED KEY
//
// It prints the error of a short call, while the get and the put still wait. Both must succeed once the lock ends.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func main() {
	if err := run(os.Args[1], []byte(os.Args[2])); err != nil {
		log.Fatal(err)
	}
}

func run(seed string, key []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(seed)})
	if err != nil {
		return err
	}
	defer c.Close()
	ended := make(chan error, 2)
	go func() {
		_, err := c.Get(ctx, key)
		ended <- err
	}()
	go func() {
		_, err := c.Put(ctx, key, []byte("released"))
		ended <- err
	}()
	// This key is in the same partition, and not locked. The answer shows that the node is reachable.
	if _, err := c.Get(ctx, []byte("{"+string(key)+"}free")); kverr.CodeOf(err) != kverr.NotFound {
		return fmt.Errorf("get a free key: %v", err)
	}
	short, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_, refusal := c.Get(short, key)
	if refusal == nil {
		return errors.New("a get has passed the lock")
	}
	if len(ended) > 0 {
		return fmt.Errorf("a call has not waited: %v", <-ended)
	}
	fmt.Println(refusal)
	return errors.Join(<-ended, <-ended)
}
