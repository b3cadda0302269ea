package config

import (
	"slices"
	"strings"
)

// maxSuggestions is the highest number of suggestions. If more names match, typed is close to none of them.
const maxSuggestions = 3

// SimilarNames returns the names that are closest to typed. A name matches if it begins with typed or differs in one letter.
// If typed has more than 4 letters, the name may differ in two.
func SimilarNames(typed string, names []string) []string {
	typed = strings.ToLower(typed)
	if len(typed) < 2 {
		return nil
	}
	best := 1
	if len(typed) > 4 {
		best = 2
	}
	var found []string
	for _, name := range names {
		d := editDistance(typed, name)
		if strings.HasPrefix(name, typed) {
			d = min(d, 1)
		}
		if d < best {
			best, found = d, nil
		}
		if d == best && !slices.Contains(found, name) {
			found = append(found, name)
		}
	}
	if len(found) > maxSuggestions {
		return nil
	}
	return found
}

// editDistance returns the edit distance between a and b: how many letters to insert, delete, replace, or swap.
func editDistance(a, b string) int {
	above, row, next := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		next[0] = i + 1
		for j := range len(b) {
			replace := row[j]
			if a[i] != b[j] {
				replace++
			}
			next[j+1] = min(replace, row[j+1]+1, next[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				next[j+1] = min(next[j+1], above[j-1]+1)
			}
		}
		above, row, next = row, next, above
	}
	return row[len(b)]
}

// DidYouMean returns the end of an error message that suggests names. It is empty without names.
func DidYouMean(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ", did you mean " + strings.Join(names, " or ") + "?"
}
