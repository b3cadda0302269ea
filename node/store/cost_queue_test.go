package store_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestCostOfAQueue(t *testing.T) {
	slowtest.Mark(t)
	compareCosts(t, func(m *metered) {
		pieces := 0
		for job := 0; job < 25_000; job += 100 {
			m.write("jobs/%08d", job, 100, sized(50))
			pieces += m.list("jobs", 100, false)
			m.write("jobs/%08d", job, 100, asDelete)
			synctest.Wait()
		}
		assert.Zero(m.t, pieces, "listings step over finished jobs")
	})
}
