package collections

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// coversHiddenKeys reports whether a prefix reaches the keys of pages or anchors, without naming them.
func coversHiddenKeys(prefix []byte) bool {
	return slices.ContainsFunc(tree.HiddenPrefixes[:], func(hidden string) bool {
		return len(prefix) < len(hidden) && strings.HasPrefix(hidden, string(prefix))
	})
}

// isHiddenKey reports whether a stored key, or every key with this prefix, is a page, an anchor or a mark.
func isHiddenKey(key []byte) bool { return len(key) > 0 && tree.UserKey(key, nil) == nil }

// hiddenPrefixEnd returns the first key after all that begin with a hidden prefix.
func hiddenPrefixEnd(hidden string) []byte { return []byte(strings.TrimSuffix(hidden, "/") + "0") }

// scanVisible is client.Scan without pages and anchors, and without the folders that have nothing else. Like
// scanWithoutPages, it ends only with its range.
func (s Store) scanVisible(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	if len(r.Separator) == 0 || !coversHiddenKeys(r.Prefix) {
		return s.scanWithoutPages(ctx, r)
	}
	return func(yield func(client.Item, error) bool) {
		for item, err := range s.scanWithoutPages(ctx, r) {
			shown := true
			if item.Folder && coversHiddenKeys(item.Key) {
				shown, err = s.hasKeys(ctx, client.Range{Prefix: item.Key, Start: r.Start, End: r.End, Limit: 1})
			}
			if !shown && err == nil {
				continue
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}

func (s Store) hasKeys(ctx context.Context, r client.Range) (bool, error) {
	for _, err := range s.scanWithoutPages(ctx, r) {
		return err == nil, err
	}
	return false, nil
}

// scanWithoutPages is client.Scan without pages and anchors. It skips them only once it meets one.
//
// It ends only with its range or with an error, so the layers above may drop keys. Limit is the size of one read.
func (s Store) scanWithoutPages(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	folders := folder.Rule{Separator: r.Separator, PrefixBytes: len(r.Prefix)}
	return func(yield func(client.Item, error) bool) {
		for rest, more := r, !isHiddenKey(r.Prefix); more; {
			var before, behind []byte // The next read continues at one of these bounds.
			count := 0
			for item, err := range s.core.Client.Scan(ctx, rest) {
				if hidden := tree.HiddenPrefixOf(item.Key); hidden != "" {
					before, behind = []byte(hidden), hiddenPrefixEnd(hidden)
					break
				}
				if !yield(item, err) || err != nil {
					return
				}
				count++
				if count == r.Limit {
					before, behind = item.Key, folders.After(item.Key)
				}
			}
			if r.Reverse {
				rest.End = before
			} else {
				rest.Start = behind
			}
			more = before != nil && (len(rest.End) == 0 || bytes.Compare(rest.Start, rest.End) < 0)
		}
	}
}

func valueOf(item *client.Item) client.Value {
	return client.Value{Result: client.Result{Version: item.Version}, Value: item.Value, Size: item.Size, Attributes: item.Attributes}
}

func itemOf(key []byte, v *client.Value) client.Item {
	return client.Item{Key: key, Version: v.Version, Value: v.Value, Size: v.Size, Attributes: v.Attributes}
}

// flattenItem returns an item for a listing or a watch with values. A tree without a flat form has an empty value.
func (s Store) flattenItem(ctx context.Context, item *client.Item) (client.Item, error) {
	v, err := s.flatten(ctx, item.Key, valueOf(item))
	if lacksFlatForm(err) {
		v.Value, err = []byte{}, nil
	}
	return itemOf(item.Key, &v), err
}

// Scan is client.Scan, but it ends only with its range or with an error: Limit says after how many keys the caller
// expects to leave the loop. Without values, a collection has its size with its pages.
func (s Store) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	if !r.Values {
		return s.withCollectionSizes(ctx, s.scanVisible(ctx, r), r.Limit)
	}
	return func(yield func(client.Item, error) bool) {
		for item, err := range s.scanVisible(ctx, r) {
			if err == nil && tree.IsHead(item.Attributes.ContentType) {
				item, err = s.flattenItem(ctx, &item)
				if kverr.CodeOf(err) == kverr.NotFound {
					continue
				}
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}

// errIterationStopped says that the loop of Export has ended.
var errIterationStopped = errors.New("the caller has left the loop")

// Export is Scan, but has several items for a tree without a flat form: its parts.
func (s Store) Export(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	if !r.Values {
		return s.Scan(ctx, r)
	}
	return func(yield func(client.Item, error) bool) {
		for item, err := range s.scanVisible(ctx, r) {
			if err != nil || !tree.IsHead(item.Attributes.ContentType) {
				if !yield(item, err) {
					return
				}
				continue
			}
			err = s.exportTree(ctx, item.Key, valueOf(&item), func(item client.Item) bool { return yield(item, nil) })
			if ignoreCode(kverr.NotFound, err) != nil {
				if !errors.Is(err, errIterationStopped) {
					yield(client.Item{}, err)
				}
				return
			}
		}
	}
}

func (s Store) exportTree(ctx context.Context, key []byte, v client.Value, yield func(client.Item) bool) (err error) {
	const partBytes = 256 << 10
	send := func(v *client.Value) error {
		if !yield(itemOf(key, v)) {
			return errIterationStopped
		}
		return nil
	}
	for range maxAttempts {
		if v, err = s.flatten(ctx, key, v); err == nil {
			return send(&v)
		} else if kverr.CodeOf(err) != kverr.ValueTooLarge {
			return err
		}
		packer := tree.Packer{MaxBytes: min(partBytes, int(s.core.Limits.MaxValueBytes)), Send: func(contentType string, part []byte) error {
			out := client.Value{Result: v.Result, Value: part, Size: uint64(len(part))}
			if contentType == tree.LastPartType {
				out.Attributes = v.Attributes
			}
			out.Attributes.ContentType = contentType
			return send(&out)
		}}
		switch err := s.packTree(ctx, key, &v, &packer); {
		case errors.Is(err, errKeepsChanging):
			return exportConflictError(key)
		case !errors.Is(err, errReplaced):
			return err
		}
	}
	return exportConflictError(key)
}

// exportConflictError ends an export. It is not retryable, because each retry would write the collection again.
func exportConflictError(key []byte) error {
	return kverr.Newf(kverr.BadRequest, "the Redis collection %.100q has changed during every try to export it: pause its writers, or "+
		"take a backup", key)
}

func (s Store) packTree(ctx context.Context, key []byte, v *client.Value, packer *tree.Packer) error {
	copier := tree.Copier{Emit: func(number uint64, page string) error { return packer.Add(tree.Entry{Number: number, Page: page}) }}
	head, err := s.copyTree(ctx, key, v, &copier)
	if err != nil {
		return err
	}
	for _, number := range copier.UnusedPages(head) {
		if err := packer.Add(tree.Entry{Kind: tree.DeletePage, Number: number}); err != nil {
			return err
		}
	}
	return packer.Finish(v.Attributes.ContentType, string(v.Value))
}

// CountKeys is client.CountKeys.
func (s Store) CountKeys(ctx context.Context, r client.Range) (total uint64, err error) {
	if isHiddenKey(r.Prefix) {
		return 0, nil
	}
	if len(r.Separator) > 0 && coversHiddenKeys(r.Prefix) { // a folder can have keys on both sides of the pages
		r.Limit, r.Values = 0, false
		for _, err := range s.scanVisible(ctx, r) {
			if err != nil {
				return 0, err
			}
			total++
		}
		return total, nil
	}
	for _, hidden := range tree.HiddenPrefixes {
		if !coversHiddenKeys(r.Prefix) || string(r.Start) >= string(hiddenPrefixEnd(hidden)) || len(r.End) > 0 && string(r.End) <= hidden {
			continue
		}
		if before := r; string(r.Start) < hidden {
			before.End = []byte(hidden)
			n, err := s.core.Client.CountKeys(ctx, before)
			if err != nil {
				return 0, err
			}
			total += n
		}
		r.Start = hiddenPrefixEnd(hidden)
		if len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
			return total, nil
		}
	}
	n, err := s.core.Client.CountKeys(ctx, r)
	return total + n, err
}

// DeletePrefix is client.DeletePrefix. It spares pages and anchors, whose heads may have another prefix. Sweepers delete the
// pages of the heads that it deletes.
func (s Store) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (deleted uint64, err error) {
	if len(prefix) == 0 || !coversHiddenKeys(prefix) {
		return s.core.Client.DeletePrefix(ctx, prefix, progress)
	}
	report := func(more uint64) error {
		if progress == nil {
			return nil
		}
		return progress(deleted + more)
	}
	for r := (client.Range{Prefix: prefix, Limit: 1}); ; {
		var key []byte
		for item, err := range s.scanVisible(ctx, r) {
			if err != nil {
				return deleted, err
			}
			key = item.Key
			break
		}
		length := len(prefix)
		for length <= len(key) && coversHiddenKeys(key[:length]) {
			length++
		}
		var n uint64
		switch {
		case key == nil:
			return deleted, nil
		case length > len(key): // such as "." itself
			n = 1
			_, err = s.core.Client.Delete(ctx, key)
		default:
			n, err = s.core.Client.DeletePrefix(ctx, key[:length], report)
		}
		if err != nil {
			return deleted, err
		}
		deleted, r.Start = deleted+n, append(key, 0)
	}
}
