package replica

import "slices"

// fifo is a queue in a reused slice. It has no limit of its own.
type fifo[T any] struct {
	items []T
	head  int
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) push(v T) {
	// Moving the items is cheap on average, because at least as many items were popped before.
	if f.head > 0 && f.head >= f.len() && len(f.items) == cap(f.items) {
		n := copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items, f.head = f.items[:n], 0
	}
	f.items = append(f.items, v)
}

// prepend puts items back at the front.
func (f *fifo[T]) prepend(items []T) { f.items = slices.Insert(f.items, f.head, items...) }

func (f *fifo[T]) peek() (v T, ok bool) {
	if f.len() == 0 {
		return v, false
	}
	return f.items[f.head], true
}

func (f *fifo[T]) at(i int) *T { return &f.items[f.head+i] }

func (f *fifo[T]) pop() {
	var zero T
	f.items[f.head] = zero
	f.head++
	if f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
}

// truncate drops everything from index i on.
func (f *fifo[T]) truncate(i int) {
	clear(f.items[f.head+i:])
	f.items = f.items[:f.head+i]
}

// shrink frees the memory of a queue that was long, and is short again.
func (f *fifo[T]) shrink() {
	if f.len() <= 16 && cap(f.items) > 64 {
		f.items, f.head = append([]T(nil), f.items[f.head:]...), 0
	}
}
