package collections

import (
	"context"
	"errors"
	"strconv"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// flatten returns the flat form of the tree whose head is v, or a newer value of the key. If there is no flat form, it returns
// the head with the tree's weight as its size, and an error that lacksFlatForm recognizes.
func (s Store) flatten(ctx context.Context, key []byte, v client.Value) (client.Value, error) {
	for range maxAttempts {
		if !tree.IsHead(v.Attributes.ContentType) {
			return v, nil
		}
		if err := s.flattenOnce(ctx, key, &v); !errors.Is(err, errReplaced) {
			return v, err
		}
	}
	return v, errKeepsChanging
}

func (s Store) flattenOnce(ctx context.Context, key []byte, v *client.Value) error {
	const overweight = 3 // an element weighs less than this times its flat form
	most, kind := int(s.core.Limits.MaxValueBytes), typeOf(v)
	tooLarge := kverr.Newf(kverr.ValueTooLarge, "the key is a Redis %s that does not fit into one value of %d bytes: read it through Redis's port, "+
		"or with kring export", kind, most)
	if kind == "stream" {
		tooLarge = kverr.New(kverr.ValueTooLarge, "the key is a Redis stream, which is no single value: read it through Redis's port, or with kring export")
	}
	if head, ok := tree.ParseHead(string(v.Value)); ok {
		_, weight := head.Totals()
		v.Size = uint64(weight)
		if kind == "stream" || weight > overweight*most {
			return tooLarge
		}
	}
	pages, bytes := memoryPages{}, 0
	head, err := s.copyTree(ctx, key, v, &tree.Copier{Emit: func(number uint64, page string) error {
		bytes += len(page) - len(pages[number])
		pages[number] = page
		if bytes > 2*overweight*most {
			return tooLarge
		}
		return nil
	}})
	if err != nil {
		return err
	}
	pages[0] = string(tree.Anchor{Stamp: head.AnchorStamp, Key: string(key)}.Encode()) // copyTree has checked the real one
	var flat []byte
	err = tree.Try(func() { flat = flatForm(tree.Open(string(key), string(v.Value), pages, tree.PageBytes), kind, most) })
	switch {
	case err != nil:
		return s.explainMismatch(key, err)
	case len(flat) > most:
		return tooLarge
	}
	v.Value, v.Size, v.Attributes.ContentType = flat, uint64(len(flat)), tree.CollectionTypePrefix+kind
	return nil
}

// memoryPages is a tree.Host for pages in memory, by number.
type memoryPages map[uint64]string

func (memoryPages) Charge(int, int) error   { return nil }
func (memoryPages) ReserveMemory(int) error { return nil }

func (p memoryPages) Read(pages []tree.Page) (values []string, _ error) {
	for _, page := range pages {
		_, number, _ := tree.ParseKey(page.Key)
		values = append(values, p[number])
	}
	return values, nil
}

// flatForm returns a RESP array of bulk strings. It stops after more than most bytes.
func flatForm(t *tree.Tree, kind string, most int) []byte {
	from, texts := 0, t.Len()
	switch kind {
	case "hash":
		texts *= 2
	case "zset":
		from = t.Len() / 2
	}
	line := func(b []byte, kind byte, n int) []byte {
		return append(strconv.AppendInt(append(b, kind), int64(n), 10), "\r\n"...)
	}
	b := line(nil, '*', texts)
	add := func(text string) { b = append(append(line(b, '$', len(text)), text...), "\r\n"...) }
	for item := range t.Between(from, t.Len(), false) {
		switch kind {
		case "hash":
			add(item.Key)
			add(item.Value)
		case "zset":
			name, score, ok := tree.ParseByScore(item)
			if !ok {
				tree.Fail(tree.ErrInvalid)
			}
			add(name)
			add(strconv.FormatFloat(score, 'g', -1, 64))
		default: // a list has no keys, and a set no values
			add(item.Key + item.Value)
		}
		if len(b) > most {
			break
		}
	}
	return b
}
