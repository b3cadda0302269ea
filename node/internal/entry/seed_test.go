package entry_test

import "github.com/kringdb/kring/internal/testkit/seeded"

func init() { seeded.Properties() }
