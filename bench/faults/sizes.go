package faults

// sizeShare says that one value in every so many has this size.
type sizeShare struct {
	oneIn uint64
	bytes int
}

// The sizes with LoadConfig.MixedSizes, rarest first. Inserts stay, so few of them are large. Registers are
// overwritten, which leaves garbage in value files.
var (
	insertSizes   = []sizeShare{{4099, 300 << 10}, {509, 20 << 10}, {31, 4 << 10}}
	registerSizes = []sizeShare{{257, 256 << 10}, {31, 16 << 10}, {4, 3 << 10}}
)

// valueBytes returns the size of the value with this number.
func (c *LoadConfig) valueBytes(number uint64, usual int, mixed []sizeShare) int {
	for _, s := range mixed {
		if c.MixedSizes && (number+1)%s.oneIn == 0 {
			return s.bytes
		}
	}
	return usual
}
