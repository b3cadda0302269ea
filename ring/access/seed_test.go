package access_test

import "github.com/kringdb/kring/internal/seeded"

func init() { seeded.Properties() }
