package plan

import "github.com/kringdb/kring/internal/seeded"

func init() { seeded.Properties() }
