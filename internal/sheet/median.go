package sheet

import (
	"fmt"
	"os"

	"github.com/kringdb/kring/internal/stats"
)

// Median returns the median of the rounds of a measurement. If the figures go to a sheet, fewer than stats.MinRounds
// rounds fail the test. A trial run, which only logs its figures, may have fewer.
func Median[T ~int64 | ~float64](t Test, rounds []T) T {
	t.Helper()
	if len(rounds) < stats.MinRounds && os.Getenv(DirVariable) != "" {
		t.Fatal(fmt.Sprintf("a published median needs at least %d rounds, not %d", stats.MinRounds, len(rounds)))
	}
	return stats.Median(rounds)
}
