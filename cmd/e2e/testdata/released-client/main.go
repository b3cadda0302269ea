// Command released-client gets or puts one key. A test builds it with the Go client of a release.
//
//	released-client SEED get|put KEY
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/kringdb/kring/ring/client"
)

func main() {
	if err := run(os.Args[1], os.Args[2], []byte(os.Args[3])); err != nil {
		log.Fatal(err)
	}
}

func run(seed, op string, key []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(seed)})
	if err != nil {
		return err
	}
	defer c.Close()
	if op == "get" {
		_, err = c.Get(ctx, key)
	} else {
		_, err = c.Put(ctx, key, []byte("released"))
	}
	return err
}
