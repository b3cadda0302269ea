package collection

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/internal/tree"
)

// itemSorter turns elements in any order into the items of a tree, in the tree's order.
type itemSorter struct {
	kind   string
	emit   func(tree.Item) error
	sorter spill.Sorter
}

// add takes the texts of one element. Only the elements of a list are passed on at once.
func (s *itemSorter) add(element []string) error {
	switch s.kind {
	case List:
		return s.emit(tree.Item{Value: element[0]})
	case Set:
		return s.sorter.Add(tree.Item{Key: element[0]})
	case SortedSet:
		score, err := parseScore(element[1])
		if err != nil {
			return err
		}
		return s.sorter.Add(tree.ByName(element[0], score))
	}
	return s.sorter.Add(tree.Item{Key: element[0], Value: element[1]})
}

func parseScore(text string) (float64, error) {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(score) {
		return 0, fmt.Errorf("the score %.40q is no number", text)
	}
	return score, nil
}

// drain passes on the sorted items. A scan can return a name twice, and then its first element counts.
func (s *itemSorter) drain() (err error) {
	var byScore spill.Sorter
	defer func() { err = errors.Join(err, byScore.Close()) }()
	last, begun := "", false
	err = s.sorter.Drain(func(item tree.Item) error {
		if begun && item.Key == last {
			return nil
		}
		last, begun = item.Key, true
		if s.kind == SortedSet {
			name, score, _ := tree.ParseByName(item) // add has made the item
			if err := byScore.Add(tree.ByScore(name, score)); err != nil {
				return err
			}
		}
		return s.emit(item)
	})
	if err != nil {
		return err
	}
	return byScore.Drain(s.emit)
}
