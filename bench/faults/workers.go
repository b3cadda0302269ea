package faults

import "sync"

// workerPool runs functions concurrently, at most one for each slot.
type workerPool struct {
	wg    sync.WaitGroup
	slots chan struct{}
}

func newWorkerPool(places int) *workerPool { return &workerPool{slots: make(chan struct{}, places)} }

// submit waits for a free slot and starts f.
func (w *workerPool) submit(f func()) {
	w.slots <- struct{}{}
	w.wg.Go(func() {
		defer func() { <-w.slots }()
		f()
	})
}

// wait returns once every started function has ended.
func (w *workerPool) wait() { w.wg.Wait() }
