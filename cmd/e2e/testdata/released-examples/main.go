package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/kringdb/kring/ring/client"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds("http://127.0.0.1:8080")})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	key := []byte("greeting")
	written, err := c.Put(ctx, key, []byte("hello"), client.TTL(time.Hour))
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Put(ctx, key, []byte("hi"), client.IfVersion(written.Version)) // compare-and-set
	if errors.Is(err, client.ErrPreconditionFailed) {
		log.Print("the value has changed since")
	}
	value, err := c.Get(ctx, key)
	if err != nil {
		log.Fatal(err) // client.ErrNotFound if the key is absent
	}
	fmt.Printf("%s, version %d\n", value.Value, value.Version)
}
